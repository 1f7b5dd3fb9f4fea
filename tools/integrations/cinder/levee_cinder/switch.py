"""Failover and failback: makes one site the primary of the back end's replicated volumes.

Every step follows from the roles and terms that the sites report, so an interrupted switch can be repeated, or reversed
by a switch in the other direction. Only a failover from a lost first site gives up writes, and that site keeps them.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection

from . import attachments
from .api import LeveeError, attempts
from .sites import Group, Site, Sites
from .volumes import INTERNAL, labels, resource

LOG = logging.getLogger(__name__)

SENDING_ROLES = ("primary", "demoted")
MAX_NAMES_SHOWN = 5

# Takes a volume's name, and its groups at the source and the target. Returns whether the volume is ready.
Step = Callable[[str, Group, Group], bool]


class Switch:
    """`timeout` bounds the wait for the replicators."""

    def __init__(self, sites: Sites, target: Site, timeout: int) -> None:
        source = sites.other(target)
        if not source:
            raise LeveeError("invalid", "the back end has no replication_device")
        self.source, self.target = source, target
        self.is_failback, self.is_repeated = target is sites.first, target is sites.active
        self.deadline = time.monotonic() + timeout
        self.failures: dict[str, str] = {}
        self.sync_times: dict[str, float] = {}

    def run(self, names: Collection[str], in_use: Collection[str]) -> dict[str, str]:
        """Returns the volumes that the target cannot serve, with the reasons."""
        if self.target.is_lost():
            raise LeveeError("unavailable", f"{self.target} does not respond")
        if not self.source.is_lost():
            self._switch_planned(names, in_use)
        elif self.is_failback:
            raise LeveeError("unavailable", f"{self.source} may have the latest writes, and does not respond")
        else:
            self._promote_by_force(names)
        return self.failures

    def _promote_by_force(self, names: Collection[str]) -> None:
        groups = self.target.groups()
        for name in names:
            group = groups.get(name)
            if not group or not (group["role"] in ("primary", "standby") or _is_demoted(group)):
                self.failures[name] = f"{self.target} does not follow it"
            elif group["role"] != "primary":
                try:
                    self._promote(name, force=True)
                except LeveeError as error:
                    if error.kind not in ("conflict", "not-found"):
                        raise
                    self.failures[name] = str(error)
                else:
                    LOG.warning("Volume %s was promoted by force, with a lag of %s ms.", name, group.get("lag_ms"))

    def _switch_planned(self, names: Collection[str], in_use: Collection[str]) -> None:
        sources, targets = self.source.groups(), self.target.groups()
        moving = [name for name in names if self._has_to_move(name, sources.get(name), targets.get(name))]
        if busy := [name for name in moving if name in in_use]:
            raise LeveeError("conflict", f"{self.source} responds, so detach these volumes first: {_listed(busy)}")
        for name in moving:
            attachments.disconnect_idle(self.source.volumes, name)
        self._wait(moving, "become the standby of", self._rejoin)
        self._wait(moving, "caught up with", self._catch_up)
        try:
            for name in moving:
                self.source.act(name, "demote")
            self._wait(moving, "received the final writes of", _has_final_point)
        except LeveeError:
            self._undo_demotions(moving)
            raise
        for name in moving:
            self._promote(name, force=False)

    def _has_to_move(self, name: str, source: Group | None, target: Group | None) -> bool:
        """Also records the volumes that cannot move, and reverses a demotion of the target."""
        if not source:
            if not (target["role"] == "primary" if target else self._is_only_at_target(name)):
                self.failures[name] = "it is not replicated"
            return False
        if target and target["id"] != source["id"]:
            raise LeveeError("conflict", f"the sites have different groups named '{name}'")
        if target and _is_demoted(target) and source["role"] == "standby":
            # The source was never promoted, so the target has all writes.
            self._promote(name, force=True)
            return False
        if target and target["role"] == "primary" and target["term"] >= source["term"]:
            if self.is_repeated or source["role"] in ("standby", "demoted"):
                return False
        elif source["role"] in SENDING_ROLES:
            # The active site may have had guests since the other one's promotion.
            has_diverged = target and target["role"] in ("primary", "superseded")
            if not (has_diverged and self.is_repeated):
                return True
        hint = "run `levee replication rejoin` at the site whose writes are to be set aside"
        raise LeveeError("conflict", f"the active site is not the primary of volume '{name}': {hint}")

    def _is_only_at_target(self, name: str) -> bool:
        return bool(self.target.api.find(resource(name))) and not self.source.api.find(resource(name))

    def _rejoin(self, name: str, source: Group, target: Group) -> bool:
        """A former primary first has to learn of the promotion from the replicators."""
        if target["role"] == "superseded":
            attachments.disconnect_idle(self.target.volumes, name)
            self.target.act(name, "rejoin")
            return False
        snapshot = target.get("unshipped")
        if snapshot and INTERNAL not in labels(self.target.volumes.get(name, snapshot)):
            LOG.warning("The snapshot %s@%s at %s has the writes that a failover lacked.", name, snapshot, self.target)
            # With this label, it is deleted with the volume.
            self.target.volumes.label(name, {INTERNAL: "true"}, snapshot)
        return bool(target["role"] == "standby")

    def _catch_up(self, name: str, source: Group, target: Group) -> bool:
        """Keeps long transfers out of the time in which neither site can attach the volume."""
        if name not in self.sync_times:
            self.sync_times[name] = time.monotonic()
            self.source.act(name, "sync")
            return False
        lag_ms = source.get("lag_ms")
        return lag_ms is not None and bool(lag_ms / 1000 <= time.monotonic() - self.sync_times[name])

    def _promote(self, name: str, force: bool) -> None:
        self.target.remove_copied_labels(name)
        self.target.act(name, "promote", {"force": force})

    def _undo_demotions(self, names: list[str]) -> None:
        """The target is the standby of all of them, so nothing is lost."""
        try:
            for name, group in self.source.groups().items():
                if name in names and _is_demoted(group):
                    self.source.act(name, "promote", {"force": True})
        except LeveeError as error:
            LOG.error("Volumes stay demoted at %s until the next failover or failback: %s", self.source, error)

    def _wait(self, names: list[str], what: str, step: Step) -> None:
        for _ in attempts(self.deadline - time.monotonic()):
            sources, targets = self.source.groups(), self.target.groups()
            for name in names:
                if name not in sources:
                    raise LeveeError("conflict", f"group '{name}' was deleted meanwhile")
                if reason := sources[name].get("suspended") or targets.get(name, {}).get("suspended"):
                    raise LeveeError("conflict", f"group '{name}' is suspended: {reason}")
            names = [name for name in names if name not in targets or not step(name, sources[name], targets[name])]
            if not names:
                return
        reason = sources[names[0]].get("problem") or sources[names[0]]["status"]
        raise LeveeError("timeout", f"{self.target} has not {what} {_listed(names)}: {reason}")


def _has_final_point(name: str, source: Group, target: Group) -> bool:
    """The target alone could report the final point of an earlier demotion that was undone."""
    return bool(source["has_final_point"] and target["has_final_point"])


def _is_demoted(group: Group) -> bool:
    """A forced promotion would also end a suspension, which is the operator's decision."""
    return group["role"] == "demoted" and not group.get("suspended")


def _listed(names: list[str]) -> str:
    more = len(names) - MAX_NAMES_SHOWN
    return ", ".join(names[:MAX_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
