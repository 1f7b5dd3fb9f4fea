"""Cinder's API, scheduler, volume and backup services in one process. A directory stands in for Glance."""

from cinder import monkey_patch

monkey_patch.patch()

import datetime
import shutil
import sys
import time
import uuid
from pathlib import Path

import os_brick
from cinder import coordination, objects, rpc, service

objects.register_all()

from cinder.api.middleware import auth
from cinder.cmd import backup, volume  # They register options.
from cinder.common import config
from cinder.db import migration
from cinder.image import glance
from oslo_log import log


class Images:
    """Each image is a qcow2 file with its id as the name."""

    def __init__(self, client=None):
        self.temp_images = None

    def show(self, context, image_id):
        file = Path("images", image_id).stat()
        updated = datetime.datetime.fromtimestamp(int(file.st_mtime), datetime.timezone.utc)
        fixed = {"status": "active", "disk_format": "qcow2", "container_format": "bare", "properties": {}}
        return {"id": image_id, "size": file.st_size, "updated_at": updated, **fixed}

    def get_location(self, context, image_id):
        return None, None

    def download(self, context, image_id, data):
        data.write(Path("images", image_id).read_bytes())

    def create(self, context, meta):
        return {**meta, "id": str(uuid.uuid4())}

    def update(self, context, image_id, meta, data, **options):
        with open(Path("images", image_id), "wb") as file:
            shutil.copyfileobj(data, file)


def authenticate(request, original=auth._set_request_context, **fields):
    """Without Keystone everybody is an admin, which would hide what the driver may not do for other users."""
    if fields["user_id"] != "admin":
        fields.update(is_admin=False, roles=["member", "reader"])
    return original(request, **fields)


def serve_replicated() -> None:
    """Starts the back end `replicated`, or restarts it, whenever a test creates a file."""
    config.CONF.register_opt(volume.host_opt, group="replicated")
    request, running = Path("restart-replicated"), None
    while True:
        time.sleep(0.2)
        if request.exists():
            if running:
                running.stop()
                running.wait()
            running = service.Service.create(
                binary="cinder-volume", host="controller@replicated", service_name="replicated"
            )
            running.start()
            request.unlink()


def main():
    auth._set_request_context = authenticate
    glance.GlanceImageService = Images
    config.CONF(sys.argv[1:], project="cinder")
    config.CONF.register_opt(volume.host_opt, group="levee")
    log.setup(config.CONF, "cinder")
    os_brick.setup(config.CONF)
    migration.db_sync()
    coordination.COORDINATOR.start()
    rpc.init(config.CONF)
    service.Service.create(binary="cinder-scheduler").start()
    service.Service.create(binary="cinder-volume", host="controller@levee", service_name="levee").start()
    service.Service.create(binary="cinder-backup", service_name="backup").start()
    service.WSGIService("osapi_volume").start()
    Path("ready").touch()
    serve_replicated()


main()
