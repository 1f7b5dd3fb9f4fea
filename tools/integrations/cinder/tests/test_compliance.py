"""Cinder's compliance suite, which checks the drivers that were imported before it."""

import cinder.tests.unit  # It must patch the standard library first.
from levee_cinder.driver import LeveeDriver

from cinder.interface import volume_manageable_driver, volume_snapshot_revert
from cinder.tests.compliance import test_volume_drivers as suite


class Compliance(suite.TestVolumeDrivers):
    def test_the_suite_has_found_the_driver(self):
        self.assertIn(LeveeDriver, [driver.cls for driver in suite.VOLUME_DRIVERS])

    def test_optional_interfaces(self):
        self.assertTrue(issubclass(LeveeDriver, volume_manageable_driver.VolumeListManageableDriver))
        self.assertTrue(issubclass(LeveeDriver, volume_snapshot_revert.VolumeSnapshotRevertDriver))
