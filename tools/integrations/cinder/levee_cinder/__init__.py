"""Levee as a back end of OpenStack Cinder: see docs/integrations/cinder.md."""

VERSION = "0.5.0"
