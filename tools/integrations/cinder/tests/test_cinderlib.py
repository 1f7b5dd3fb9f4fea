"""The driver without Cinder's services, as oVirt uses it, and with only an operator's token."""

import socket
import unittest

import cinderlib
import rig


class Cinderlib(unittest.TestCase):
    def test_life_of_a_volume(self):
        (urls, _, ca_file), token = rig.ACCESS, rig.WORK / "cinderlib.token"
        token.write_text(rig.api.request("POST", "tokens", {"name": "cinderlib", "role": "operator"})["token"])
        cinderlib.setup(file_locks_path=str(rig.WORK / "cinderlib"))
        backend = cinderlib.Backend(
            volume_backend_name="levee",
            volume_driver="levee_cinder.driver.LeveeDriver",
            levee_urls=",".join(urls),
            levee_token_file=str(token),
            levee_ca_file=ca_file,
            levee_hosts=f"{socket.gethostname()}:node-1",
        )
        volume = backend.create_volume(1, extra_specs={"levee:copies": "2"})
        self.assertEqual(rig.volumes.get(f"volume-{volume.id}")["copies"], 2)
        device = rig.Device(volume.attach().path)
        device.write(b"first")
        snapshot = volume.create_snapshot()
        device.write(b"second")
        volume.detach()
        for copy, content in (snapshot.create_volume(), b"first"), (volume.clone(), b"second"):
            copy.extend(2)
            connection = copy.connect({"host": "node-2"})
            device = rig.Device(connection.conn_info["data"]["device_path"], "node-2")
            self.assertEqual((device.read(), device.size()), (content, 2 << 30))
            connection.disconnect()
            copy.delete()
        snapshot.delete()
        volume.delete()
        self.assertEqual(rig.api.items("volumes"), [])
