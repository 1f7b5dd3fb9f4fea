"""A client of the meta servers' API.

The Ansible collection links to this file, so it imports only the standard library. A client may be shared by threads.

A request goes to one meta server after the other until one answers. Every change has an idempotency key, so repeating
it after a lost response is safe. Redirects and proxies are not followed: they would see the token.
"""

from __future__ import annotations

import codecs
import http.client
import json
import ssl
import time
import urllib.parse
import uuid
from collections.abc import Iterator
from typing import Any

CONNECT_SECONDS = 3
RESPONSE_SECONDS = 20
FIRST_PAUSE_SECONDS = 0.02
MAX_PAUSE_SECONDS = 0.5
MAX_RESPONSE_BYTES = 64 << 20
MAX_TOKEN_BYTES = 64 << 10
MAX_PAGES = 10_000
PAGE_ITEMS = 1000


class LeveeError(Exception):
    """`kind` is one of the API's kinds of errors, such as `not-found`, or `timeout`."""

    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(detail)
        self.kind = kind


def path(*parts: object) -> str:
    """Joins the parts of a path below /v1, so that no name can lead to another resource."""
    return "/".join(urllib.parse.quote(str(part), safe="") for part in parts)


def attempts(seconds: float) -> Iterator[None]:
    """Yields at once, and then after growing pauses until the time is up."""
    deadline, pause = time.monotonic() + seconds, FIRST_PAUSE_SECONDS
    yield
    while time.monotonic() < deadline:
        time.sleep(pause)
        pause = min(2 * pause, MAX_PAUSE_SECONDS)
        yield


class Client:
    """An open cluster needs neither `token` nor `ca_file`. Retries and waits end after `timeout` seconds."""

    def __init__(self, urls, token=None, ca_file=None, project=None, timeout=60):
        token = token and token.strip()
        self._servers = [_server(url, token) for url in urls]
        if not self._servers:
            raise LeveeError("invalid", "no meta server is named: give at least one URL")
        if token and not (token.isascii() and token.isprintable()):
            raise LeveeError("invalid", "the token is malformed: use the one line that `levee token create` prints")
        try:
            self._tls = ssl.create_default_context(cafile=ca_file)
        except OSError as error:
            raise LeveeError("invalid", f"cannot read CA certificates from {ca_file}: {error}") from None
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._preferred = 0
        self.project = project
        self.timeout = timeout

    def request(self, method: str, resource: str, body: Any = None, **query: Any) -> Any:
        """Returns the decoded response, or None if it is empty. Parameters that are None are left out."""
        query = {"project": self.project, **query}
        query = {k: json.dumps(v) if isinstance(v, bool) else v for k, v in query.items() if v is not None}
        target = f"/v1/{resource}?{urllib.parse.urlencode(query)}".rstrip("?")
        headers = dict(self._headers)
        if method != "GET":
            headers["Idempotency-Key"] = uuid.uuid4().hex
        if body is not None:
            headers["Content-Type"], body = "application/json", json.dumps(body).encode()
        reasons = {}
        for _ in attempts(self.timeout):
            first = self._preferred
            for index in [*range(first, len(self._servers)), *range(first)]:
                server = self._servers[index]
                try:
                    response = self._exchange(server, method, target, body, headers)
                except LeveeError as error:
                    if error.kind not in ("unavailable", "too-many"):
                        raise
                    reasons[index] = f"{server.geturl()}: {error}"
                else:
                    self._preferred = index
                    return response
        raise LeveeError("unavailable", f"no meta server is available ({'; '.join(reasons.values())})")

    def find(self, resource: str, method: str = "GET", body: Any = None, **query: Any) -> Any:
        """Like `request`, but returns None if the resource does not exist."""
        try:
            return self.request(method, resource, body, **query)
        except LeveeError as error:
            if error.kind != "not-found":
                raise
            return None

    def items(self, resource: str, **query: Any) -> list[Any]:
        """Returns the items of all pages of a list."""
        items, after = [], None
        for _ in range(MAX_PAGES):
            page = self.request("GET", resource, limit=PAGE_ITEMS, after=after, **query)
            items += page["items"]
            after = page.get("next")
            if after is None:
                return items
        raise LeveeError("internal", f"the list of {resource} has more than {MAX_PAGES} pages")

    def wait(self, what, look):
        """Returns the first result of `look()` that is true."""
        for _ in attempts(self.timeout):
            found = look()
            if found:
                return found
        raise LeveeError("timeout", f"waited {self.timeout} seconds for {what}")

    def _exchange(self, server, method, target, body, headers):
        if server.scheme == "https":
            connection = http.client.HTTPSConnection(server.netloc, timeout=CONNECT_SECONDS, context=self._tls)
        else:
            connection = http.client.HTTPConnection(server.netloc, timeout=CONNECT_SECONDS)
        try:
            connection.connect()
            connection.sock.settimeout(RESPONSE_SECONDS)
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            content = response.read(MAX_RESPONSE_BYTES)
            decoded = None if response.status == http.client.NO_CONTENT else json.loads(content)
        except ssl.SSLCertVerificationError as error:
            hint = "check the URL, and use the output of `levee security ca show` as the CA file"
            raise LeveeError("invalid", f"{server.geturl()} is not trusted ({error.verify_message}): {hint}") from None
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise LeveeError("unavailable", f"no valid response: {error!r}") from None
        finally:
            connection.close()
        if response.status < 300:
            return decoded
        problem = decoded if isinstance(decoded, dict) else {}
        # Not `detail`: it may advise commands of `levee`, which would bypass the calling system.
        raise LeveeError(problem.get("kind", "unavailable"), problem.get("reason", f"status {response.status}"))


def read_token(file: str) -> str:
    """Reads a token as editors save it. Of a file that is too large for one, only the start is read."""
    with open(file, "rb") as opened:
        data = opened.read(MAX_TOKEN_BYTES)
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_wide else "utf-8-sig", errors="replace")


def _server(url, token):
    try:
        server = urllib.parse.urlsplit(url.strip())
        is_valid = server.scheme in ("http", "https") and server.hostname and server.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise LeveeError("invalid", f"'{url}' is not the URL of a meta server, such as https://10.0.0.1:7400")
    if token and server.scheme == "http":
        raise LeveeError("invalid", f"{url} would get the token unencrypted: use https")
    return server
