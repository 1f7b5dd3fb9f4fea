import sys

threads = 8
timeout = 0
# Clients do not repeat a request that meets the closing of an idle connection.
keepalive = 0


def post_fork(_server, _worker):
    """The services would take gunicorn's arguments for their own."""
    del sys.argv[1:]
