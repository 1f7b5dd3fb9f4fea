apiVersion: v2
name: levee-csi
description: The CSI driver of Levee, a replicated block store
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.29.0-0"
