{{- $plugin := printf "%s/plugins/block.csi.levee" .Values.node.kubeletDir -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: levee-csi-node
  namespace: {{ .Release.Namespace }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: levee-csi-node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: levee-csi-node}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.node.selector }}
      tolerations:
        - operator: Exists
      # Devices and mounts must outlive this pod, so the driver works in the namespaces of the host.
      hostPID: true
      hostNetwork: true
      volumes:
        - name: socket
          hostPath: {path: {{ $plugin }}, type: DirectoryOrCreate}
        - name: registration
          hostPath: {path: {{ .Values.node.kubeletDir }}/plugins_registry, type: Directory}
      containers:
        - name: driver
          image: {{ .Values.image }}
          command: [nsenter, --target=1, --mount, --cgroup, --, levee, csi, --mode=node]
          args:
            - --endpoint=unix://{{ $plugin }}/csi.sock
            - --socket-owner={{ int .Values.node.socketOwner }}
            {{- with .Values.node.iscsiPortal }}
            - --iscsi-portal={{ . }}
            {{- end }}
            {{- range .Values.node.mapCgroups }}
            - --map-cgroup={{ . }}
            {{- end }}
          envFrom:
            - secretRef: {name: {{ quote .Values.secret }}}
          securityContext: {privileged: true}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
        - name: registrar
          image: {{ .Values.sidecars.registry }}/csi-node-driver-registrar:{{ .Values.sidecars.registrar }}
          args:
            - --csi-address=/csi/csi.sock
            - --kubelet-registration-path={{ $plugin }}/csi.sock
          securityContext: {runAsUser: 0, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 16Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: registration, mountPath: /registration}
