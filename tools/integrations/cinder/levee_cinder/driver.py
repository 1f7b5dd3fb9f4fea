"""The volume driver. It keeps no state: volumes and snapshots have Cinder's names for them, in one Levee project."""

from __future__ import annotations

import contextlib
import functools
import math

from cinder import context as cinder_context
from cinder import coordination, exception, interface
from cinder.volume import configuration, driver, volume_utils
from oslo_config import cfg
from oslo_log import log
from oslo_utils import excutils
from oslo_utils.units import Gi

from . import VERSION, attachments, iscsi, replication
from .api import Client, LeveeError, path
from .connections import ISCSI_MODES, MULTIATTACH, Connections
from .settings import EXTRA_SPECS, PREFIX, Settings
from .sites import Sites
from .volumes import DEPTH, INTERNAL, MANAGED, MAX_DEPTH, SHARED_SNAPSHOT, Volumes, labels, resource, users

LOG = log.getLogger(__name__)

NO_SPACE = {"capacity": 0, "limits": {}, "used": 0, "reported": 0, "provisioned": 0}

OPTIONS = [
    cfg.ListOpt("levee_urls", default=[], help="URLs of the meta servers."),
    cfg.StrOpt("levee_token_file", help="File with a cluster-wide token: of an operator, for QoS specs of an admin."),
    cfg.StrOpt("levee_ca_file", help="File with the output of `levee security ca show`."),
    cfg.StrOpt("levee_project", default="openstack", help="The Levee project that has the volumes."),
    cfg.IntOpt("levee_copies", default=3, min=1, max=5, help="Copies of volumes whose type has no levee:copies."),
    cfg.DictOpt("levee_hosts", default={}, help="HOST:NODE for each host whose node has another name and address."),
    cfg.StrOpt("levee_iscsi", default=MULTIATTACH, choices=ISCSI_MODES, help="When hosts connect over iSCSI."),
    cfg.IntOpt("levee_timeout", default=45, min=1, help="Seconds to wait for the cluster or for a host."),
    cfg.ListOpt("levee_replicators", default=[], help="HOST:PORT of the first site's replicators."),
    cfg.IntOpt("levee_replication_interval", default=30, min=5, max=86400, help="Seconds between recovery points."),
    cfg.IntOpt("levee_lost_after", default=20, min=1, help="Seconds without a response after which a site is lost."),
    cfg.IntOpt("levee_failover_timeout", default=600, min=1, help="Seconds to wait for a site to catch up."),
]
cfg.CONF.register_opts(OPTIONS, group=configuration.SHARED_CONF_GROUP)


def operation(method):
    """Cinder records a failure properly only if the exception is one of its own."""

    @functools.wraps(method)
    def translated(*args, **kwargs):
        try:
            return method(*args, **kwargs)
        except LeveeError as error:
            raise exception.VolumeBackendAPIException(data=str(error)) from error

    return translated


@contextlib.contextmanager
def conflict_means(busy):
    """After such an exception, Cinder makes what it could not delete available again."""
    try:
        yield
    except LeveeError as error:
        if error.kind != "conflict":
            raise
        LOG.warning("%s", error)
        raise busy from error


@interface.volumedriver
class LeveeDriver(driver.VolumeDriver):
    """Volumes of a Levee cluster, attached as local block devices or over iSCSI."""

    VERSION = VERSION

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.configuration.append_config_values(OPTIONS)
        self._initial_backend_id = kwargs.get("active_backend_id")

    @staticmethod
    def get_driver_options():
        return OPTIONS

    @operation
    def do_setup(self, context):
        self._sites = Sites(self.configuration, self._initial_backend_id)

    @property
    def _volumes(self) -> Volumes:
        return self._sites.active.volumes

    @property
    def _api(self) -> Client:
        return self._sites.active.api

    @property
    def _may_limit(self) -> bool:
        return self._sites.active.may_limit

    def _is_lost(self) -> bool:
        """The service must start without its active site, because Cinder fails over only a service that is up."""
        return bool(self._sites.second) and self._sites.active.is_lost()

    @operation
    def check_for_setup_error(self):
        if self._is_lost():
            LOG.error("The active %s does not respond.", self._sites.active)
        else:
            self._sites.active.check()
        if other := self._sites.other(self._sites.active):
            try:
                other.check()
            except LeveeError as error:
                LOG.error("A switch to %s would fail: %s", other, error)

    def _init_vendor_properties(self):
        properties = {}
        for key, (kind, description) in EXTRA_SPECS.items():
            self._set_property(properties, PREFIX + key, key, description, kind)
        return properties, "levee"

    @operation
    def _update_volume_stats(self):
        conf, second, is_lost = self.configuration, self._sites.second, self._is_lost()
        space = NO_SPACE if is_lost else self._api.request("GET", "capacity")
        usable = space["capacity"] * (space["limits"].get("full_percent") or 100) / 100
        # A new leader has not heard from all disks yet. The others are assumed to be equally full.
        used = space["used"] * space["capacity"] / max(space["reported"], 1)
        unit = Gi * conf.levee_copies
        self._stats = {
            "volume_backend_name": conf.safe_get("volume_backend_name") or "levee",
            "vendor_name": "Levee",
            "driver_version": VERSION,
            "storage_protocol": "levee",
            "total_capacity_gb": round(usable / unit, 2),
            "free_capacity_gb": round(max(usable - used, 0) / unit, 2),
            "provisioned_capacity_gb": round(space["provisioned"] / unit, 2),
            "reserved_percentage": conf.reserved_percentage,
            "max_over_subscription_ratio": conf.max_over_subscription_ratio,
            "thin_provisioning_support": True,
            "thick_provisioning_support": False,
            "sparse_copy_volume": True,
            "QoS_support": not is_lost and self._may_limit,
            "consistent_group_snapshot_enabled": True,
            "multiattach": True,
            "shared_targets": False,
            "replication_enabled": bool(second),
            "replication_type": ["async"] if second else [],
            "replication_targets": [second.name] if second else [],
        }

    def failover_host(self, context, volumes, secondary_id: str | None = None, groups=None) -> tuple[str, list, list]:
        try:
            timeout = self.configuration.levee_failover_timeout
            updates = replication.fail_over(self._sites, volumes, secondary_id, timeout)
        except LeveeError as error:
            # After any other exception, Cinder would refuse the next attempt.
            raise exception.InvalidReplicationTarget(reason=str(error)) from error
        return self._sites.active.name, updates, []

    # Volume types

    def _settings(self, volume_type):
        extra_specs = qos = None
        if volume_type:
            # Both are loaded on demand, and only admins may read QoS specs.
            with volume_type.obj_as_admin():
                extra_specs, qos = volume_type.extra_specs, volume_type.qos_specs
        default_type = self._api.request("GET", path("projects", self._api.project, "qos")).get("default_type")
        settings = Settings(extra_specs or {}, qos, self.configuration.levee_copies, default_type)
        if settings.policy and not self._may_limit:
            raise LeveeError("forbidden", f"QoS specs need an admin's token: provide one, or use {PREFIX}volume_type")
        return settings

    def _limit(self, name, settings):
        """An empty policy counts too: it removes the limits of a parent or of an earlier type."""
        if self._may_limit:
            self._api.request("PUT", path("volumes", self._volumes.full_name(name), "qos"), settings.policy)

    def _apply(self, name, settings):
        self._limit(name, settings)
        if settings.volume_type:
            self._volumes.post(name, "retype", {"volume_type": settings.volume_type})

    @operation
    def retype(self, context, volume, new_type, diff, host):
        settings, found = self._settings(new_type), self._volumes.get(volume.name)
        reason = settings.needs_copy(found)
        if reason:
            LOG.info("Volume %s has to be migrated to get its new type: %s", volume.id, reason)
            return False, None
        self._sites.check_allowed(settings.is_replicated)
        self._change_in_place(volume.name, found, settings)
        self._limit(volume.name, settings)
        if not settings.is_replicated and replication.is_replicated(self._sites, volume):
            self._sites.end_replication(volume.name)
        return True, replication.start(self._sites, volume.name, settings.is_replicated)

    def _change_in_place(self, name: str, found: dict, settings: Settings) -> None:
        """Sets type, class and copies in one request; Levee moves the data afterwards."""
        levee_type = settings.volume_type
        of_type = self._api.request("GET", path("volume-types", levee_type)).get("storage", {}) if levee_type else {}
        changes = settings.storage_changes(found, of_type)
        if levee_type:
            self._volumes.post(name, "retype", {"volume_type": levee_type, "storage": changes})
        elif changes:
            self._api.request("PATCH", resource(name), changes)

    # Volumes

    @contextlib.contextmanager
    def _creating(self, collection, request):
        """Leaves no half-made volume, because Cinder may try the same name again."""
        self._api.request("POST", collection, request)
        try:
            yield
        except LeveeError:
            with excutils.save_and_reraise_exception():
                self._volumes.delete(request["name"], purge=True)

    @operation
    def create_volume(self, volume):
        settings = self._settings(volume.volume_type)
        self._sites.check_allowed(settings.is_replicated)
        request = settings.request(volume.name, volume.size * Gi, {MANAGED: "true"})
        with self._creating("volumes", {**request, "class": settings.disk_class}):
            self._limit(volume.name, settings)
            return replication.start(self._sites, volume.name, settings.is_replicated)

    def _clone(self, volume, source, snapshot):
        settings, parent = self._settings(volume.volume_type), self._volumes.get(source)
        if not _is_temporary(volume):
            self._sites.check_allowed(settings.is_replicated)
        reason = settings.unfit_parent(parent)
        if reason:
            raise LeveeError("invalid", f"a clone of volume '{source}' cannot have this volume type: {reason}")
        depth = labels(parent).get(DEPTH, "")
        depth = int(depth) + 1 if depth.isdecimal() else 1
        request = settings.request(volume.name, volume.size * Gi, {MANAGED: "true", DEPTH: str(depth)})
        with self._creating("clones", {**request, "from": {"volume": source, "snapshot": snapshot}}):
            self._limit(volume.name, settings)
            if _is_temporary(volume):
                return None
            if depth > MAX_DEPTH:
                self._volumes.flatten(volume.name)
            return replication.start(self._sites, volume.name, settings.is_replicated)

    @operation
    def create_volume_from_snapshot(self, volume, snapshot):
        return self._clone(volume, snapshot.volume_name, snapshot.name)

    @operation
    def create_cloned_volume(self, volume, src_vref):
        if self._is_cached_image(src_vref):
            # It never changes. Clones of one snapshot share a read cache, and a volume can have only 1,000 snapshots.
            self._volumes.take_snapshots({src_vref.name: SHARED_SNAPSHOT}, INTERNAL)
            return self._clone(volume, src_vref.name, SHARED_SNAPSHOT)
        return self._clone_together([volume], [src_vref])[0]

    def _clone_together(self, volumes, sources):
        with self._volumes.temporary_snapshots([source.name for source in sources]) as snapshot:
            return [self._clone(volume, source.name, snapshot) for volume, source in zip(volumes, sources)]

    def _is_cached_image(self, volume):
        if not self.configuration.safe_get("image_volume_cache_enabled"):
            return False
        return self.db.image_volume_cache_get_by_volume_id(cinder_context.get_admin_context(), volume.id) is not None

    @operation
    def extend_volume(self, volume, new_size):
        self._volumes.grow(volume.name, new_size * Gi)

    @operation
    def delete_volume(self, volume):
        site = replication.site_of(self._sites, volume)
        attachments.disconnect_idle(site.volumes, volume.name)
        with conflict_means(exception.VolumeIsBusy(volume_name=volume.name)):
            if replication.is_replicated(self._sites, volume):
                site.check_deletable(volume.name)
                self._sites.end_replication(volume.name)
            site.volumes.delete(volume.name, purge=_is_temporary(volume))

    @operation
    def copy_volume_to_image(self, context, volume, image_service, image_meta):
        """A volume that is in use is read through a clone: attaching it here would begin a migration."""
        if not _is_in_use(self._volumes.get(volume.name)):
            super().copy_volume_to_image(context, volume, image_service, image_meta)
            return
        clone = self._create_temp_cloned_volume(context, volume, status="uploading")
        try:
            super().copy_volume_to_image(context, clone, image_service, image_meta)
        finally:
            self.delete_volume(clone)
            clone.destroy()

    def backup_use_temp_snapshot(self):
        """Backups read clones, which cost as little as snapshots, and need not share one attachment."""
        return False

    # Snapshots

    @operation
    def create_snapshot(self, snapshot):
        self._volumes.take_snapshots({snapshot.volume_name: snapshot.name}, MANAGED)

    @operation
    def delete_snapshot(self, snapshot):
        with conflict_means(exception.SnapshotIsBusy(snapshot_name=snapshot.name)):
            is_at_either_site = self._sites.is_failed_over or replication.is_replicated(self._sites, snapshot.volume)
            (self._sites if is_at_either_site else self._volumes).delete_snapshot(snapshot.volume_name, snapshot.name)

    @operation
    def revert_to_snapshot(self, context, volume, snapshot):
        attachments.disconnect_idle(self._volumes, volume.name)
        self._volumes.post(volume.name, "rollback", {"snapshot": snapshot.name})
        # A rollback restores the size as well.
        self._volumes.grow(volume.name, volume.size * Gi)

    def snapshot_revert_use_temp_snapshot(self):
        """A rollback is atomic."""
        return False

    # Groups exist only in Cinder's database. Its generic code does all that needs no common point in time.

    @operation
    def create_group_snapshot(self, context, group_snapshot, snapshots):
        if not volume_utils.is_group_a_cg_snapshot_type(group_snapshot):
            raise NotImplementedError()
        self._volumes.take_snapshots({snapshot.volume_name: snapshot.name for snapshot in snapshots}, MANAGED)
        return None, None

    @operation
    def create_group_from_src(
        self, context, group, volumes, group_snapshot=None, snapshots=None, source_group=None, source_vols=None
    ):
        if not source_vols or not volume_utils.is_group_a_cg_snapshot_type(group):
            raise NotImplementedError()
        updates = self._clone_together(volumes, source_vols)
        return None, [{"id": volume.id, **update} for volume, update in zip(volumes, updates)]

    # Attachments

    def create_export(self, context, volume, connector):
        """Access is granted to each host in `initialize_connection`."""

    def ensure_export(self, context, volume):
        """Attachments are recorded in the cluster, and survive a restart of Cinder."""

    def remove_export(self, context, volume):
        """See `create_export`."""

    def validate_connector(self, connector):
        if not isinstance(connector.get("host"), str):
            raise exception.InvalidConnectorException(missing="host")

    @operation
    @coordination.synchronized("levee-{volume.id}")
    def initialize_connection(self, volume, connector, **kwargs):
        return Connections(self._volumes, self.configuration).initialize(volume, connector)

    @operation
    @coordination.synchronized("levee-{volume.id}")
    def terminate_connection(self, volume, connector, force=False, **kwargs):
        volumes = replication.site_of(self._sites, volume).volumes
        Connections(volumes, self.configuration).terminate(volume, connector, force)

    @classmethod
    def clean_volume_file_locks(cls, volume_id):
        coordination.synchronized_remove(f"levee-{volume_id}")

    # Adopting what exists. The rename comes last: after a refusal, deleting Cinder's record must not delete the data.

    def _adoptable(self, existing_ref, *volume):
        """The volume that the reference names, or the snapshot of `volume`."""
        name = existing_ref.get("source-name")
        found = name and self._api.find(resource(*volume, name))
        reason = _unadoptable(found) if found else f"source-name names nothing in Levee's project {self._api.project}"
        if reason:
            raise exception.ManageExistingInvalidReference(existing_ref=existing_ref, reason=reason)
        return found

    @operation
    def manage_existing_get_size(self, volume, existing_ref):
        return _gib(self._adoptable(existing_ref))

    @operation
    def manage_existing(self, volume, existing_ref):
        found, settings = self._adoptable(existing_ref), self._settings(volume.volume_type)
        reason = settings.unfit(found)
        if reason:
            raise exception.ManageExistingVolumeTypeMismatch(reason=reason)
        self._sites.check_allowed(settings.is_replicated)
        self._apply(found["name"], settings)
        self._volumes.grow(found["name"], _gib(found) * Gi)
        self._adopt(volume.name, found["name"])
        return replication.start_adopted(self._sites, volume.name, settings.is_replicated)

    @operation
    def manage_existing_snapshot_get_size(self, snapshot, existing_ref):
        return _gib(self._adoptable(existing_ref, snapshot.volume_name))

    @operation
    def manage_existing_snapshot(self, snapshot, existing_ref):
        self._adopt(snapshot.name, snapshot.volume_name, self._adoptable(existing_ref, snapshot.volume_name)["name"])

    def _adopt(self, new_name, volume, snapshot=None):
        self._volumes.label(volume, {MANAGED: "true"}, snapshot)
        try:
            self._api.request("POST", f"{resource(volume, snapshot)}/rename", {"name": new_name})
        except LeveeError:
            with excutils.save_and_reraise_exception():
                self._disown(volume, snapshot)

    def _disown(self, *name):
        self._api.find(resource(*name), "PATCH", {"labels": {MANAGED: None}})

    @operation
    def unmanage(self, volume):
        if replication.is_replicated(self._sites, volume):
            self._sites.end_replication(volume.name)
        self._disown(volume.name)

    @operation
    def unmanage_snapshot(self, snapshot):
        self._disown(snapshot.volume_name, snapshot.name)

    @operation
    def get_manageable_volumes(self, cinder_volumes, marker, limit, offset, sort_keys, sort_dirs):
        entries = _manageable(self._api.items("volumes"), cinder_volumes)
        return volume_utils.paginate_entries_list(entries, marker, limit, offset, sort_keys, sort_dirs)

    @operation
    def get_manageable_snapshots(self, cinder_snapshots, marker, limit, offset, sort_keys, sort_dirs):
        snapshots = [snapshot for snapshot in self._api.items("snapshots") if snapshot["state"] != "deleting"]
        entries = _manageable(snapshots, cinder_snapshots)
        for entry, snapshot in zip(entries, snapshots):
            entry["source_reference"] = {"source-name": snapshot["volume"]}
        return volume_utils.paginate_entries_list(entries, marker, limit, offset, sort_keys, sort_dirs)


def _is_temporary(volume):
    """Whether Cinder has made it for a backup or an upload. After a migration, such a record has the user's data."""
    return volume.obj_attr_is_set("use_quota") and not volume.use_quota and not volume.migration_status


def _is_in_use(thing):
    """A volume with initiators is attached only while one of them is logged in."""
    return bool(users(thing) or iscsi.initiators(thing))


def _gib(thing):
    return math.ceil(thing["size"] / Gi)


def _unadoptable(thing):
    if MANAGED in labels(thing) or INTERNAL in labels(thing):
        return f"Cinder manages it already; if that is no longer true, remove its label {MANAGED}"
    if thing.get("image") or thing.get("read_only"):
        return "it is an image or a snapshot: manage a clone of it"
    if _is_in_use(thing) or thing.get("job"):
        return "it is in use: detach it first"
    if thing.get("state", "done") != "done":
        return f"it is {thing['state']}"
    return None


def _manageable(things, known):
    ids = {record.name: record.id for record in known}
    return [
        {
            "reference": {"source-name": thing["name"]},
            "size": _gib(thing),
            "safe_to_manage": not _unadoptable(thing),
            "reason_not_safe": _unadoptable(thing),
            "cinder_id": ids.get(thing["name"]),
            "extra_info": None,
        }
        for thing in things
    ]
