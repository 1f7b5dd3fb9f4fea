"""Stands in for the kubelet and the sidecars, whose images a test cannot pull.

It starts the driver with the commands and the secret that the API server has, and calls it for claims and pods.
"""

import base64
import json
import os
import ssl
import subprocess
import time
import urllib.request

from plugin import CGROUP, Plugin, Use, mounted, retried

TLS = ssl.create_default_context(cafile="apiserver.crt")
CLAIMS = "api/v1/namespaces/default/persistentvolumeclaims"
PODS = "api/v1/namespaces/default/pods"


def api(path, **patch):
    headers = {"Authorization": f"Bearer {os.environ['KUBE_TOKEN']}", "Content-Type": "application/merge-patch+json"}
    body, method = (json.dumps(patch).encode(), "PATCH") if patch else (None, "GET")
    request = urllib.request.Request(f"{os.environ['KUBE_URL']}/{path}", body, headers, method=method)
    with urllib.request.urlopen(request, context=TLS) as answer:
        return json.load(answer)


def specs(path):
    return {item["metadata"]["name"]: item["spec"] for item in api(path)["items"]}


def start(kind):
    while not (found := specs(f"apis/apps/v1/namespaces/levee-csi/{kind}")):
        time.sleep(0.5)
    [(name, spec)] = found.items()
    container = spec["template"]["spec"]["containers"][0]
    secret = api(f"api/v1/namespaces/levee-csi/secrets/{container['envFrom'][0]['secretRef']['name']}")
    env = {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}
    words = [word for word in container["command"] + container.get("args", []) if not word.startswith("--endpoint=")]
    words = [word.replace("/sys/fs/cgroup", str(CGROUP)) for word in words]
    return Plugin(name, words, {**env, "PATH": os.environ["PATH"]})


def provision(name, claim):
    storage = claim["resources"]["requests"]["storage"]
    size = int(storage.removesuffix("Gi")) << 30
    if name not in volumes:
        storage_class = api(f"apis/storage.k8s.io/v1/storageclasses/{claim['storageClassName']}")
        assert storage_class["provisioner"] == controller.GetPluginInfo().name
        source = claim.get("dataSource") and {"volume": {"volume_id": volumes[claim["dataSource"]["name"]].volume_id}}
        volumes[name] = retried(
            controller.CreateVolume, name=f"pvc-{name}", capacity_range={"required_bytes": size},
            volume_capabilities=[mounted()], parameters=storage_class["parameters"], volume_content_source=source,
        ).volume
    elif size > volumes[name].capacity_bytes:
        fields = dict(volume_id=volumes[name].volume_id, capacity_range={"required_bytes": size})
        volumes[name].capacity_bytes = retried(controller.ControllerExpandVolume, **fields).capacity_bytes
    else:
        return
    api(f"{CLAIMS}/{name}", spec={"volumeName": volumes[name].volume_id})
    api(f"{CLAIMS}/{name}/status", status={"phase": "Bound", "capacity": {"storage": storage}})


def run_pod(name, pod):
    [volume], [container] = pod["volumes"], pod["containers"]
    use = Use(controller, node, volumes[volume["persistentVolumeClaim"]["claimName"]], mounted(), name)
    retried(use.begin)
    # The mount must outlive the driver's pod.
    node.restart()
    inside = container["volumeMounts"][0]["mountPath"]
    running[name] = use, subprocess.Popen([word.replace(inside, str(use.path)) for word in container["command"]])
    api(f"{PODS}/{name}/status", status={"phase": "Running"})


controller, node = start("deployments"), start("daemonsets")
volumes, running = {}, {}
while True:
    pods, claims = specs(PODS), specs(CLAIMS)
    for name, claim in claims.items():
        provision(name, claim)
    for name in pods.keys() - running.keys():
        run_pod(name, pods[name])
    for name in running.keys() - pods.keys():
        use, process = running.pop(name)
        process.kill()
        retried(use.end)
    for name in volumes.keys() - claims.keys():
        if all(use.id != volumes[name].volume_id for use, _ in running.values()):
            retried(controller.DeleteVolume, volume_id=volumes.pop(name).volume_id)
    time.sleep(0.5)
