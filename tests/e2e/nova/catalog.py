"""Enters the services into Keystone's catalog."""

import openstack

URLS = {
    "compute": "8774/v2.1",
    "block-storage": "8776/v3",
    "placement": "8778",
    "image": "9292",
    "network": "9696",
}

cloud = openstack.connect()
identity = cloud.identity
for kind, url in URLS.items():
    service = identity.create_service(type=kind, name={"compute": "nova", "block-storage": "cinder"}.get(kind, kind))
    for interface in "public", "internal":
        identity.create_endpoint(
            service_id=service.id, interface=interface, url=f"http://127.0.0.1:{url}", region_id="RegionOne"
        )
# The services log in as the admin.
identity.assign_project_role_to_user(cloud.current_project_id, cloud.current_user_id, identity.find_role("service"))
