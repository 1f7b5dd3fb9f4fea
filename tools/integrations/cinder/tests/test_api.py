"""The client, against a server that misbehaves."""

import http.server
import threading
import unittest

from levee_cinder.api import Client, LeveeError, path


class Scripted(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.seen.append((self.path, self.headers["Idempotency-Key"]))
        self.wfile.write(self.server.responses.pop(0).encode())

    do_DELETE = do_GET


def response(status, body=""):
    return f"HTTP/1.0 {status} Status\r\n\r\n{body}"


class Api(unittest.TestCase):
    def client(self, *responses):
        server = http.server.HTTPServer(("127.0.0.1", 0), Scripted)
        self.seen = server.seen = []
        server.responses = list(responses)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return Client(["http://127.0.0.1:1", f"http://127.0.0.1:{server.server_port}"])

    def test_a_change_is_repeated_with_the_same_key(self):
        client = self.client("", response(200, '{"na'), response(429, '{"kind": "too-many"}'), response(204))
        client.request("DELETE", path("volumes", "a/b?c"), purge=True)
        key = self.seen[0][1]
        self.assertTrue(key)
        self.assertEqual(self.seen, [("/v1/volumes/a%2Fb%3Fc?purge=true", key)] * 4)

    def test_only_the_cluster_can_say_that_something_is_gone(self):
        client = self.client(response(404, "<html>"), response(404, "[]"), response(404, '{"kind": "not-found"}'))
        self.assertIsNone(client.find("volumes/a"))
        self.assertEqual(len(self.seen), 3)

    def test_a_list_continues_after_an_empty_page(self):
        client = self.client(response(200, '{"items": [], "next": "7"}'), response(200, '{"items": [1]}'))
        self.assertEqual(client.items("volumes"), [1])
        self.assertIn("after=7", self.seen[1][0])

    def test_bad_settings_are_refused(self):
        for arguments in ([[]], [["host:7400"]], [["https://a:b"]], [["http://a"], "secret"], [["https://a"], "a\nb"]):
            self.assertRaises(LeveeError, Client, *arguments)
