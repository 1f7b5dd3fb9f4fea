apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: block.csi.levee
spec:
  attachRequired: true
  fsGroupPolicy: File
  storageCapacity: true
{{- range $name, $parameters := .Values.storageClasses }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ $name }}
provisioner: block.csi.levee
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
parameters:
  {{- range $key, $value := $parameters }}
  {{ $key }}: {{ quote $value }}
  {{- end }}
{{- end }}
{{- if .Values.snapshots }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: levee
driver: block.csi.levee
deletionPolicy: Delete
{{- end }}
{{- if .Values.groupSnapshots }}
{{- if not .Values.snapshots }}{{ fail "groupSnapshots needs snapshots=true" }}{{ end }}
---
apiVersion: groupsnapshot.storage.k8s.io/v1beta1
kind: VolumeGroupSnapshotClass
metadata:
  name: levee
driver: block.csi.levee
deletionPolicy: Delete
{{- end }}
