"""extract_log.py DATABASE BACKUP PREFIX: writes PREFIX.log and PREFIX.state.zst for the state machine's tests.

The state is that of the metadata backup, and the log has the batches that led to it. DATABASE is the `meta.redb` of a
single meta server that has never purged its log. Its entries are plain JSON, so they are found without redb.
"""

import json
import re
import struct
import sys
from pathlib import Path

# See common/proto/src/meta_backup.rs.
INDEX_OFFSET, STATE_OFFSET, CHECKSUM_SIZE = 44, 52, 4


def payloads(database):
    text, found = database.decode("latin-1"), {}
    for start in re.finditer(r'\{"log_id":', text):
        try:
            _, end = json.JSONDecoder().raw_decode(text, start.start())
            entry = json.loads(database[start.start() : end])
        except ValueError:
            # A free page that was partly overwritten.
            continue
        if "payload" in entry:
            index = entry["log_id"]["index"]
            assert found.setdefault(index, entry["payload"]) == entry["payload"], f"entry {index} is ambiguous"
    return found


if __name__ == "__main__":
    database, backup = (Path(name).read_bytes() for name in sys.argv[1:3])
    (last,), found = struct.unpack_from("<Q", backup, INDEX_OFFSET), payloads(database)
    batches = [found[index]["Normal"] for index in range(last + 1) if "Normal" in found[index]]
    Path(f"{sys.argv[3]}.log").write_text("".join(json.dumps(one, separators=(",", ":")) + "\n" for one in batches))
    Path(f"{sys.argv[3]}.state.zst").write_bytes(backup[STATE_OFFSET:-CHECKSUM_SIZE])
