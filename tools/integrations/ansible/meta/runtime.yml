requires_ansible: ">=2.14"
action_groups:
  api: [disk, node, snapshot, volume]
