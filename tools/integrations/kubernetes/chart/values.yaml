# Built from tools/integrations/kubernetes/Containerfile.
image: levee-csi:0.5.0
imagePullSecrets: []
# A secret in the release's namespace, with the keys LEVEE_CLUSTER and LEVEE_TOKEN.
secret: levee-csi

# These need the definitions and the controller of Kubernetes' external-snapshotter 8.2; groups need snapshots, too.
snapshots: false
groupSnapshots: false
# This needs Kubernetes 1.34, and selects the sidecars in `sidecars.forAttributes`.
volumeAttributesClasses: false

# Names of storage classes, and their parameters.
storageClasses:
  levee:
    csi.storage.k8s.io/fstype: ext4
  levee-vhost-user:
    mode: vhost-user

controller:
  # The sidecars elect leaders. A second replica detaches the volumes of a node that was lost with the first one.
  replicas: 2

node:
  # The hosts that run a storage daemon.
  selector:
    kubernetes.io/os: linux
  kubeletDir: /var/lib/kubelet
  # Processes that serve block devices move here, and so outlive the pod. With cgroup v1, list each hierarchy's root.
  mapCgroups:
    - /sys/fs/cgroup/levee-map
  # The user that may connect to vhost-user sockets: KubeVirt runs QEMU as 107.
  socketOwner: 107
  # Where hosts log in to volumes of the mode iscsi, as IP:PORT. Empty means each host's own target, 127.0.0.1:3260.
  iscsiPortal: ""

sidecars:
  registry: registry.k8s.io/sig-storage
  provisioner: v5.2.0
  attacher: v4.8.1
  resizer: v1.13.2
  snapshotter: v8.2.1
  registrar: v2.13.0
  forAttributes:
    provisioner: v6.1.1
    resizer: v2.0.0
