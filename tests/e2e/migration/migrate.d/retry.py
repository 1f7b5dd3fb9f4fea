"""retry.py URI COMMAND...: a migration to node-2 is cancelled, begun again at once, and completed by a write.

The NBD server still has the export of the first attempt. COMMAND is `levee volume migrate VOLUME`.
"""

import subprocess
import sys
import time

import nbd


def migrate(*options):
    subprocess.run([*sys.argv[2:], *options], check=True, stdout=subprocess.DEVNULL)


first, second = nbd.NBD(), nbd.NBD()
migrate("--to", "node-2")
first.connect_uri(sys.argv[1])
migrate("--cancel")
migrate("--to", "node-2")
second.connect_uri(sys.argv[1])
# Meanwhile the server finds out that the first attempt is over.
time.sleep(0.5)
second.pwrite(bytes(4096), 20 << 20)
