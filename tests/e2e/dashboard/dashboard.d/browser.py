"""A page in headless Chromium, through chromedriver."""

import base64
import json
import os
import shutil
import subprocess
import urllib.error
import urllib.request

from framework.wait import TIMEOUT_S, wait_until

FLAGS = [
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars",
]
KEYS = {"Tab": "\ue004", "Enter": "\ue007", "Escape": "\ue00c"}


def call(method, url, body=None):
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data=data, method=method, headers={"content-type": "application/json"})
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as answer:
        text = answer.read()
        return json.loads(text)["value"] if text else None


class Browser:
    def __init__(self, folder, port):
        self.driver = subprocess.Popen(["chromedriver", f"--port={port}"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.root = f"http://127.0.0.1:{port}"
        self.folder = folder
        self.session = None

    def __enter__(self):
        wait_until("chromedriver", self.ready)
        # Chromium refuses to be root in its own sandbox.
        root = ["--no-sandbox"] if os.geteuid() == 0 else []
        options = {"binary": shutil.which("chromium"), "args": [*FLAGS, *root, f"--user-data-dir={self.folder}"]}
        # The browser does not know the cluster's CA.
        wanted = {"browserName": "chrome", "acceptInsecureCerts": True, "goog:chromeOptions": options,
                  "goog:loggingPrefs": {"browser": "ALL", "performance": "ALL"}}
        answer = call("POST", f"{self.root}/session", {"capabilities": {"alwaysMatch": wanted}})
        self.session = f"{self.root}/session/{answer['sessionId']}"
        return self

    def __exit__(self, *_):
        try:
            if self.session:
                call("DELETE", self.session)
        except OSError:
            pass
        self.driver.terminate()
        self.driver.wait(TIMEOUT_S)

    def ready(self):
        try:
            return call("GET", f"{self.root}/status")["ready"]
        except OSError:
            return False

    def open(self, url):
        call("POST", f"{self.session}/url", {"url": url})

    def reload(self):
        call("POST", f"{self.session}/refresh", {})

    def back(self):
        call("POST", f"{self.session}/back", {})

    def run(self, script, *arguments):
        return call("POST", f"{self.session}/execute/sync", {"script": script, "args": arguments})

    def press(self, *keys):
        """Keys by name, or text."""
        strokes = [stroke for key in keys for stroke in (KEYS[key] if key in KEYS else key)]
        actions = [{"type": kind, "value": stroke} for stroke in strokes for kind in ("keyDown", "keyUp")]
        call("POST", f"{self.session}/actions", {"actions": [{"type": "key", "id": "keys", "actions": actions}]})

    def log(self, kind):
        return call("POST", f"{self.session}/se/log", {"type": kind})

    def take_console(self):
        """The console's entries since the last call, each only once."""
        entries = self.log("browser")
        # Chromium reports the page's entries again when one reload interrupts another, as a poll does during a logout.
        self.devtools("Log.clear", {})
        return entries

    def devtools(self, command, parameters):
        return call("POST", f"{self.session}/goog/cdp/execute", {"cmd": command, "params": parameters})

    def look_as(self, width, scheme):
        """The page's own size: a window has a least width."""
        metrics = {"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600}
        self.devtools("Emulation.setDeviceMetricsOverride", metrics)
        self.devtools("Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def picture(self, file):
        whole = self.devtools("Page.captureScreenshot", {"captureBeyondViewport": True})
        file.write_bytes(base64.b64decode(whole["data"]))

    def text(self, selector="#content"):
        return self.run("return [...document.querySelectorAll(arguments[0])].map((e) => e.innerText).join('\\n')", selector)
