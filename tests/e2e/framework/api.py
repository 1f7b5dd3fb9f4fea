"""Requests to the meta servers of a secured cluster."""

import json
import ssl
import tempfile
import urllib.error
import urllib.request

TIMEOUT_S = 5


class Api:
    """A caller with a token, or with the file in which a daemon keeps its credentials."""

    def __init__(self, ca_file, token=None, credentials=None):
        tls = ssl.create_default_context(cafile=ca_file)
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        if credentials:
            own = json.loads(credentials.read_text(encoding="utf-8"))
            with tempfile.NamedTemporaryFile(buffering=0) as file:
                file.write((own["key"] + own["certificate"]).encode())
                tls.load_cert_chain(file.name)
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))

    def get(self, url, path):
        """Status and text; status 0 if there is no answer."""
        request = urllib.request.Request(url + path, headers=self.headers)
        try:
            with self.opener.open(request, timeout=TIMEOUT_S) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as e:
            return e.code, e.read().decode(errors="replace")
        except (OSError, ValueError) as e:
            return 0, str(e)

    def send(self, method, url, document=None):
        """Makes a request that must succeed."""
        body, headers = json.dumps(document).encode(), {**self.headers, "Content-Type": "application/json"}
        request = urllib.request.Request(url, None if document is None else body, headers, method=method)
        self.opener.open(request, timeout=TIMEOUT_S).close()

    def get_json(self, url, path):
        status, text = self.get(url, path)
        try:
            return status, json.loads(text)
        except ValueError:
            return status, None
