"""Volumes and snapshots as resources.

A method that returns no state tells OpenTofu that the resource is gone. So after an error, each returns the last state
that it knows.
"""

from abc import abstractmethod
from contextlib import contextmanager

from tf import iface, types
from tf.schema import Attribute, Schema

from .api import LeveeError, path

STRING, NUMBER, BOOL = types.String(), types.Number(), types.Bool()
# The cluster chooses such a value unless the configuration does, and cannot change it later.
FIXED = {"optional": True, "computed": True, "requires_replace": True}


class Labels(types.Map):
    """A map of strings. `Map` itself fails on a value of which a plan only knows that it is not null."""

    def encode(self, value):
        return value

    decode = encode


COMMON = [
    Attribute("name", STRING, required=True, requires_replace=True),
    Attribute("labels", Labels(STRING), "All of its labels", optional=True),
    Attribute("protected", BOOL, "Whether the cluster refuses to delete it", optional=True),
    Attribute("uid", STRING, "Tells it from others that have or had its name", computed=True),
]


@contextmanager
def reporting(ctx):
    try:
        yield
    except LeveeError as error:
        ctx.diagnostics.add_error(str(error))


def known(state, *keys):
    return {key: state[key] for key in keys if state[key] not in (None, types.Unknown)}


def marks(source):
    labels = {key: value for key, value in (source.get("labels") or {}).items() if value is not None}
    return {"labels": labels, "protected": bool(source.get("protected"))}


class Resource(iface.Resource):
    def __init__(self, provider):
        self.client = provider.client

    @abstractmethod
    def locate(self, state):
        """The path of the resource in the API."""

    @abstractmethod
    def describe(self, found):
        """The attributes in a response of the API, except the marks."""

    def find(self, state):
        """The resource's present state, or None. Its name may have been reused, or be that of another project's."""
        found = self.client.find(self.locate(state))
        if not found or found.get("state") == "deleting":
            return None
        present = self.refreshed(state, found)
        if state["uid"] not in (None, present["uid"]):
            raise LeveeError(
                "conflict",
                f"'{state['name']}' is another {self.get_name()} than the one in the state: "
                "check the project and the token, or forget the old one with `tofu state rm`",
            )
        return present

    def refreshed(self, state, found):
        # The cluster does not tell null from empty or false, but a plan does.
        drift = {key: value or None for key, value in marks(found).items() if value != marks(state)[key]}
        return {**state, **drift, **self.describe(found)}

    def blank(self):
        return {attribute.name: None for attribute in self.get_schema().attributes}

    def read(self, ctx, current):
        with reporting(ctx):
            return self.find(current)
        return current

    def update(self, ctx, current, planned):
        with reporting(ctx):
            # A saved plan is applied without a refresh.
            self.find(current)
            self.change(current, planned)
            return planned
        return current

    def change(self, current, planned):
        old, new = marks(current), marks(planned)
        if old != new:
            labels = {**dict.fromkeys(old["labels"]), **new["labels"]}
            self.client.request("PATCH", self.locate(current), {**new, "labels": labels})

    def delete(self, ctx, current):
        with reporting(ctx):
            if self.find(current):
                self.client.find(self.locate(current), "DELETE")
            return None
        return current


class Volume(Resource):
    @classmethod
    def get_name(cls):
        return "volume"

    @classmethod
    def get_schema(cls):
        attributes = [
            Attribute("size", NUMBER, "Bytes, a multiple of 4096", required=True),
            Attribute("source", STRING, "VOLUME@NAME or IMAGE@image to clone", **FIXED),
            Attribute("copies", NUMBER, "Copies of every block", optional=True, computed=True),
            Attribute("min_copies", NUMBER, "Copies that a write needs to be acknowledged", optional=True, computed=True),
            Attribute("encrypt", BOOL, "Whether it is encrypted", **FIXED),
            Attribute("volume_type", STRING, "The volume type, which sets I/O limits", optional=True, computed=True),
        ]
        return Schema(COMMON + attributes, version=0)

    def locate(self, state):
        return path("volumes", state["name"])

    def describe(self, found):
        return {
            **known(found, "size", "copies", "min_copies"),
            "uid": str(found["id"]),
            "encrypt": bool(found.get("encryption")),
            "volume_type": (found.get("qos") or {}).get("volume_type"),
        }

    def plan(self, ctx, current, planned):
        is_replaced = any(a.requires_replace and a.name in ctx.changed_fields for a in self.get_schema().attributes)
        if not is_replaced and isinstance(planned["size"], int | float) and planned["size"] < current["size"]:
            ctx.diagnostics.add_error(f"the volume has {current['size']} bytes, and is never shrunk", path=["size"])
        copies, least = planned["copies"], planned["min_copies"]
        if not is_replaced and all(isinstance(it, int | float) for it in (copies, least)) and copies < least:
            ctx.diagnostics.add_error(f"the volume needs {least} copies for each write: keep as many", path=["copies"])
        if current["source"] is None and planned["source"] is not None:
            # The cluster forgets the source of a flattened clone, so an import would end in a replacement.
            advice = "remove `source` to keep its data, or destroy it first"
            ctx.diagnostics.add_error(f"volume '{current['name']}' has no known source: {advice}", path=["source"])
        return planned

    def create(self, ctx, planned):
        body = known(planned, "name", "size", "copies", "min_copies")
        if planned["copies"] == 1:
            body.setdefault("min_copies", 1)
        body["options"] = {**marks(planned), **known(planned, "encrypt", "volume_type")}
        if known(planned, "source").get("source"):
            volume, _, snapshot = planned["source"].partition("@")
            body["from"] = {"volume": volume, "snapshot": snapshot}
        state = None
        with reporting(ctx):
            self.client.request("POST", "clones" if "from" in body else "volumes", body)
            state = {**self.blank(), **known(planned, *planned)}
            state = self.refreshed(state, self.client.request("GET", self.locate(state)))
        return state

    def change(self, current, planned):
        for key, action in (("size", "resize"), ("volume_type", "retype")):
            if planned[key] != current[key]:
                self.client.request("POST", f"{self.locate(current)}/{action}", {key: planned[key]})
        if changes := {key: planned[key] for key in ("copies", "min_copies") if planned[key] != current[key]}:
            self.client.request("PATCH", self.locate(current), changes)
        super().change(current, planned)

    def import_(self, ctx, id):
        with reporting(ctx):
            parent = self.client.request("GET", path("volumes", id)).get("parent") or {}
            source = parent.get("volume") and f"{parent['volume']}@{parent['snapshot']}"
            return {**self.blank(), "name": id, "source": source}


class Snapshot(Resource):
    @classmethod
    def get_name(cls):
        return "snapshot"

    @classmethod
    def get_schema(cls):
        attributes = [
            Attribute("volume", STRING, "The name of its volume", required=True, requires_replace=True),
            Attribute("id", STRING, "VOLUME@NAME, for the `source` of a volume", computed=True),
            Attribute("size", NUMBER, "The volume's size when it was taken", computed=True),
        ]
        return Schema(COMMON + attributes, version=0)

    def locate(self, state):
        return path("volumes", state["volume"], "snapshots", state["name"])

    def describe(self, found):
        volume = self.client.request("GET", path("volumes", found["volume"]))
        uid = f"{volume['id']}@{found['version']}"
        return {"id": f"{found['volume']}@{found['name']}", "uid": uid, "size": found["size"]}

    def create(self, ctx, planned):
        body = {"snapshots": [{"volume": planned["volume"], "snapshot": planned["name"]}], **marks(planned)}
        state = None
        with reporting(ctx):
            taken = self.client.request("POST", "snapshots", body)["snapshots"][0]
            state = {**self.blank(), **known(planned, *planned)}
            state = self.refreshed(state, taken)
            self.client.wait(
                f"snapshot {state['id']} to be complete",
                lambda: self.client.request("GET", self.locate(state))["state"] == "done",
            )
        return state

    def import_(self, ctx, id):
        volume, _, name = id.partition("@")
        if not name:
            ctx.diagnostics.add_error(f"'{id}' does not name a snapshot: use VOLUME@NAME")
            return None
        return {**self.blank(), "volume": volume, "name": name}
