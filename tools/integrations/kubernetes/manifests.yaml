---
# Source: levee-csi/templates/rbac.yaml
# The rights of the controller's sidecars. The driver itself never calls Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: levee-csi
  namespace: levee-csi
---
# Source: levee-csi/templates/driver.yaml
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: levee
provisioner: block.csi.levee
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
parameters:
  csi.storage.k8s.io/fstype: "ext4"
---
# Source: levee-csi/templates/driver.yaml
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: levee-vhost-user
provisioner: block.csi.levee
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
parameters:
  mode: "vhost-user"

---
# Source: levee-csi/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: levee-csi
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, update]
  - apiGroups: [""]
    resources: [persistentvolumeclaims/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [events]
    verbs: [list, watch, create, update, patch]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses, csinodes, volumeattributesclasses]
    verbs: [get, list, watch]
  - apiGroups: [storage.k8s.io]
    resources: [volumeattachments, volumeattachments/status]
    verbs: [get, list, watch, patch]
---
# Source: levee-csi/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: levee-csi
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: levee-csi}
subjects:
  - kind: ServiceAccount
    name: levee-csi
    namespace: levee-csi
---
# Source: levee-csi/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: levee-csi
  namespace: levee-csi
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, create, update, delete]
  - apiGroups: [storage.k8s.io]
    resources: [csistoragecapacities]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  - apiGroups: [apps]
    resources: [replicasets]
    verbs: [get]
---
# Source: levee-csi/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: levee-csi
  namespace: levee-csi
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: levee-csi}
subjects:
  - kind: ServiceAccount
    name: levee-csi
    namespace: levee-csi

---
# Source: levee-csi/templates/node.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: levee-csi-node
  namespace: levee-csi
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: levee-csi-node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: levee-csi-node}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      imagePullSecrets: []
      nodeSelector: {"kubernetes.io/os":"linux"}
      tolerations:
        - operator: Exists
      # Devices and mounts must outlive this pod, so the driver works in the namespaces of the host.
      hostPID: true
      hostNetwork: true
      volumes:
        - name: socket
          hostPath: {path: /var/lib/kubelet/plugins/block.csi.levee, type: DirectoryOrCreate}
        - name: registration
          hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}
      containers:
        - name: driver
          image: levee-csi:0.5.0
          command: [nsenter, --target=1, --mount, --cgroup, --, levee, csi, --mode=node]
          args:
            - --endpoint=unix:///var/lib/kubelet/plugins/block.csi.levee/csi.sock
            - --socket-owner=107
            - --map-cgroup=/sys/fs/cgroup/levee-map
          envFrom:
            - secretRef: {name: "levee-csi"}
          securityContext: {privileged: true}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
        - name: registrar
          image: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.13.0
          args:
            - --csi-address=/csi/csi.sock
            - --kubelet-registration-path=/var/lib/kubelet/plugins/block.csi.levee/csi.sock
          securityContext: {runAsUser: 0, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 16Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: registration, mountPath: /registration}

---
# Source: levee-csi/templates/controller.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: levee-csi-controller
  namespace: levee-csi
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: levee-csi-controller}
  template:
    metadata:
      labels: {app.kubernetes.io/name: levee-csi-controller}
    spec:
      serviceAccountName: levee-csi
      priorityClassName: system-cluster-critical
      imagePullSecrets: []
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
          image: levee-csi:0.5.0
          command: [levee, csi, --mode=controller, "--endpoint=unix:///csi/csi.sock"]
          envFrom:
            - secretRef: {name: "levee-csi"}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: attacher
          image: registry.k8s.io/sig-storage/csi-attacher:v4.8.1
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=60s
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: provisioner
          image: registry.k8s.io/sig-storage/csi-provisioner:v5.2.0
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=60s
            - --extra-create-metadata
            - --enable-capacity
            - --capacity-ownerref-level=2
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: resizer
          image: registry.k8s.io/sig-storage/csi-resizer:v1.13.2
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=60s
            - --handle-volume-inuse-error=false
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}

---
# Source: levee-csi/templates/driver.yaml
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: block.csi.levee
spec:
  attachRequired: true
  fsGroupPolicy: File
  storageCapacity: true
