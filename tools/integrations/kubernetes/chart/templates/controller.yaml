{{- $sidecars := dict
  "provisioner" (list "--extra-create-metadata" "--enable-capacity" "--capacity-ownerref-level=2")
  "attacher" (list)
  "resizer" (list "--handle-volume-inuse-error=false") }}
{{- $versions := merge (dict) (ternary .Values.sidecars.forAttributes (dict) .Values.volumeAttributesClasses) .Values.sidecars }}
{{- if .Values.snapshots }}
{{- $groups := printf "--feature-gates=CSIVolumeGroupSnapshot=%t" .Values.groupSnapshots }}
{{- $_ := set $sidecars "snapshotter" (list $groups) }}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: levee-csi-controller
  namespace: {{ .Release.Namespace }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels: {app.kubernetes.io/name: levee-csi-controller}
  template:
    metadata:
      labels: {app.kubernetes.io/name: levee-csi-controller}
    spec:
      serviceAccountName: levee-csi
      priorityClassName: system-cluster-critical
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {kubernetes.io/os: linux}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: levee-csi-controller}
      # Only its owner can use the driver's socket, so all containers have the same user.
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      volumes:
        - {name: socket, emptyDir: {}}
      containers:
        - name: driver
          image: {{ .Values.image }}
          command: [levee, csi, --mode=controller, "--endpoint=unix:///csi/csi.sock"]
          envFrom:
            - secretRef: {name: {{ quote .Values.secret }}}
          {{- template "levee.container" }}
        {{- range $name, $args := $sidecars }}
        - name: {{ $name }}
          image: {{ $.Values.sidecars.registry }}/csi-{{ $name }}:{{ get $versions $name }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=60s
            {{- range $args }}
            - {{ . }}
            {{- end }}
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          {{- template "levee.container" }}
        {{- end }}

{{- define "levee.container" }}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
{{- end }}
