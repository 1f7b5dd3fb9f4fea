"""What a Cinder volume type asks of a volume. Unknown keys are errors: a typo must not cost a copy or a limit."""

from __future__ import annotations

from .api import LeveeError

PREFIX = "levee:"
TRUE_WORDS = ("1", "t", "true", "on", "y", "yes")
EXTRA_SPECS = {
    "copies": ("integer", "Copies of every block."),
    "min_copies": ("integer", "Copies that must be durable before a write is acknowledged."),
    "disk_class": ("string", "Restricts the volume to disks of the class ssd or hdd."),
    "encrypt": ("boolean", "Encrypts the volume with the key of its Levee project."),
    "volume_type": ("string", "The Levee volume type, which sets I/O limits, and may set class and copies."),
}
# Keys of QoS specs, and their places in the API's IoPolicy.
QOS_SPECS = {
    "total_iops_sec": "limits.iops",
    "read_iops_sec": "limits.read_iops",
    "write_iops_sec": "limits.write_iops",
    "total_bytes_sec": "limits.bandwidth",
    "read_bytes_sec": "limits.read_bandwidth",
    "write_bytes_sec": "limits.write_bandwidth",
    "total_iops_sec_per_gb": "iops_per_gib",
    "total_bytes_sec_per_gb": "bandwidth_per_gib",
    "burst_percent": "burst.percent",
    "burst_seconds": "burst.seconds",
    "weight": "weight",
}


class Settings:
    """`copies` and `volume_type` apply where the extra specs name none."""

    def __init__(self, extra_specs, qos, copies, volume_type):
        specs = {key.removeprefix(PREFIX): value for key, value in extra_specs.items() if key.startswith(PREFIX)}
        _check_keys("extra spec", specs, EXTRA_SPECS)
        self.copies = _number("copies", specs.get("copies", copies))
        self.min_copies = _number("min_copies", specs.get("min_copies", min(2, self.copies)))
        self.disk_class = specs.get("disk_class")
        self.encrypt = _boolean("encrypt", specs.get("encrypt", "false"))
        self.volume_type = specs.get("volume_type", volume_type)
        # Only this form counts for Cinder, too.
        words = str(extra_specs.get("replication_enabled", "")).lower().split()
        self.is_replicated = len(words) == 2 and words[0] == "<is>" and words[1] in TRUE_WORDS
        self.policy = _policy(qos) if qos and qos.consumer != "front-end" else {}

    def request(self, name, size, labels):
        """What requests for a new volume and for a clone have in common."""
        options = {"encrypt": self.encrypt, "volume_type": self.volume_type, "labels": labels}
        return {"name": name, "size": size, "copies": self.copies, "min_copies": self.min_copies, "options": options}

    def unfit_parent(self, volume):
        """Why a clone of the volume cannot have these settings, or None."""
        if self.disk_class not in (None, volume.get("class")):
            return f"it is not restricted to disks of the class {self.disk_class}"
        return self._unfit_type(volume)

    def _unfit_type(self, volume: dict) -> str | None:
        if self.volume_type is None and volume.get("qos", {}).get("volume_type"):
            return f"its Levee volume type can be replaced, but not removed; set {PREFIX}volume_type"
        return None

    def unfit(self, volume):
        """Why the volume cannot get these settings without any of its data being moved, or None."""
        if (volume["copies"], volume["min_copies"]) != (self.copies, self.min_copies):
            return f"it has {PREFIX}copies={volume['copies']} and {PREFIX}min_copies={volume['min_copies']}"
        return self.needs_copy(volume) or self.unfit_parent(volume)

    def needs_copy(self, volume: dict) -> str | None:
        """Why Levee cannot give the volume these settings in place, or None."""
        if volume["min_copies"] != self.min_copies:
            return f"it has {PREFIX}min_copies={volume['min_copies']}"
        if self.encrypt and not volume.get("encryption"):
            return "it is not encrypted"
        return self._unfit_type(volume)

    def storage_changes(self, volume: dict, of_type: dict) -> dict:
        """The class and copies that the volume lacks. Those that its Levee volume type sets take precedence."""
        wanted = {"class": self.disk_class or "any", "copies": self.copies, **of_type}
        present = {"class": volume.get("class") or "any", "copies": volume["copies"]}
        return {key: wanted[key] for key in present if wanted[key] != present[key]}


def _policy(qos):
    # With the consumer `both`, the other keys are for the hypervisor.
    if qos.consumer == "back-end":
        _check_keys("QoS spec", qos.specs, QOS_SPECS)
    policy = {}
    for key, place in QOS_SPECS.items():
        group, _, field = place.rpartition(".")
        # As in libvirt, 0 means no limit.
        value = _number(key, qos.specs.get(key, 0))
        if value:
            (policy.setdefault(group, {}) if group else policy)[field] = value
    return policy


def _check_keys(what, specs, known):
    for key in specs:
        if key not in known:
            raise LeveeError("invalid", f"Levee has no {what} '{key}': use one of {', '.join(known)}")


def _number(key, value):
    if not str(value).isdecimal():
        raise LeveeError("invalid", f"{key} must be a whole number, not '{value}': correct the volume type")
    return int(value)


def _boolean(key, value):
    word = str(value).removeprefix("<is>").strip().lower()
    if word not in ("true", "false"):
        raise LeveeError("invalid", f"{key} must be true or false, not '{value}': correct the volume type")
    return word == "true"
