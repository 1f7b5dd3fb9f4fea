"""scsi.py reserve|describe PORTAL LOGINS: acts as the three iSCSI initiators of a fixture.

LOGINS has one document of `levee volume allow --json` for each: the holder of the reservation, another registrant, and
one without a key. Fixtures store the output of `describe`, so its lines must not change.
"""

import hashlib
import json
import struct
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent / "e2e/iscsi"))
from initiator import GOOD, REGISTER_ANYWAY, REGISTRANTS_WRITE, RESERVE, SECTOR, Session

HOLDER_KEY, OTHER_KEY = 0x0123456789ABCDEF, 0xFEDCBA9876543210
VOLUME_SIZE = 1 << 20
RESPONSE_SIZE = 4096
QUERIES = {
    "serial number": struct.pack(">BBBH", 0x12, 1, 0x80, RESPONSE_SIZE),
    "identifiers": struct.pack(">BBBH", 0x12, 1, 0x83, RESPONSE_SIZE),
    "capacity": b"\x25",
    "keys": struct.pack(">BB5xH", 0x5E, 0, RESPONSE_SIZE),
    "reservation": struct.pack(">BB5xH", 0x5E, 1, RESPONSE_SIZE),
    "full status": struct.pack(">BB5xH", 0x5E, 3, RESPONSE_SIZE),
}


def reserve(sessions):
    holder, other, _ = sessions
    assert holder.reserve_out(REGISTER_ANYWAY, 0, 0, HOLDER_KEY) == GOOD
    assert other.reserve_out(REGISTER_ANYWAY, 0, 0, OTHER_KEY) == GOOD
    assert holder.reserve_out(RESERVE, REGISTRANTS_WRITE, HOLDER_KEY) == GOOD


def describe(sessions):
    for name, cdb in QUERIES.items():
        status, data = sessions[0].call(cdb, reads=RESPONSE_SIZE)
        assert status == GOOD, (name, status, data)
        print(f"{name}: {data.hex()}")
    content = b"".join(sessions[0].read(at // SECTOR, 1 << 16) for at in range(0, VOLUME_SIZE, 1 << 16))
    print(f"content: {hashlib.sha256(content).hexdigest()}")
    print("write statuses:", *(session.write(0, content[:SECTOR]) for session in sessions))


if __name__ == "__main__":
    action, portal, logins = sys.argv[1:]
    run = {"reserve": reserve, "describe": describe}[action]
    run([Session(login, portal) for login in json.loads(Path(logins).read_text())])
