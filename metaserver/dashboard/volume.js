// One volume.

// Where the time of its requests goes, on average.
function timeFact(parts) {
  const longest = Object.entries(parts).sort(([, a], [, b]) => b - a).slice(0, 4);
  return longest.map(([name, ns]) => `${name.replace("_ns", "")} ${micros(Math.ceil(ns / 1000))}`).join(", ");
}

function guestFact(report) {
  if (report.outdated) return "unknown, because its node is down";
  const { guest: name, process, seconds, refused, last_refusal: why } = report.front_end;
  const since = guest(report) === "none" ? "" : ` for ${duration(seconds)}${process ? `, process ${process}` : ""}`;
  const others = refused ? `; ${plural(refused, "connection")} refused, the last because ${why}` : "";
  return `${name ? `${name}, ` : ""}${guest(report)}${since}${others}`;
}

const changeFact = ({ chunks_left: left, paused }) => `chunks left: ${left}${paused ? `; paused: ${paused}` : ""}`;

function coldFact({ policy, from_type: fromType }) {
  if (!policy) return "none; existing packs stay";
  const { code, after_s: after, class: disks, hot_bytes: hot } = policy;
  const tiers = `${disks ? ` on ${disks}` : ""}${hot ? `, up to ${size(hot)} on ssd` : ""}`;
  return `${code.data}+${code.parity} after ${duration(after)}${tiers}${fromType ? ", from its type" : ""}`;
}

function packsFact({ cold, copies }, report) {
  const { packs, data_bytes: data, disk_bytes: disks } = cold;
  const saved = size(Math.max(0, data * copies - disks));
  const states = ["hot", "degraded", "unreadable"].filter((state) => report?.packs?.[state]);
  const counts = states.map((state) => `; ${count(report.packs[state])} ${state}`).join("");
  return `${count(packs)}, ${size(data)} of data in ${size(disks)} on disks, ${saved} saved${counts}`;
}

function coldFacts(volume, report) {
  const { cold, chunks } = volume;
  if (!cold) return [];
  return [
    ["Cold policy", coldFact(cold)],
    ["Packs", cold.packs ? packsFact(volume, report) : null],
    ["Packing", cold.packing ? `${count(cold.packs)} of ${plural(chunks, "chunk")} packed` : null],
    ["Packing problem", report?.packs?.problem ?? cold.problem],
  ];
}

function copiesFact({ copies, min_copies, redundancy: known }) {
  const wanted = `${copies}, writes need ${min_copies}`;
  if (!known) return wanted;
  const kinds = ["degraded", "damaged", "crowded"].filter((kind) => known[`${kind}_chunks`]);
  const flaws = kinds.map((kind) => `${count(known[`${kind}_chunks`])} of ${plural(known.chunks, "chunk")} ${kind}`);
  if (known.unconfirmed) flaws.push("not confirmed to be complete");
  if (known.ancestor_incomplete) flaws.push("inherited data is not fully redundant");
  return `${wanted}; ${flaws.join(", ") || "all up to date"}`;
}

function failoverFact({ failover, attachment }) {
  const policy = { none: "none: it waits for its node", any: "to any node" }[failover ?? "none"] ?? `to ${failover}`;
  return attachment?.home ? [`${policy}; it has failed over from `, nodeLink(attachment.home)] : policy;
}

function parentFact({ volume, snapshot }) {
  return volume ? snapshotLink(`${volume}@${snapshot}`) : `${snapshot} of a deleted volume`;
}

function limitsFact(limits) {
  const show = (name, rate) => (name.endsWith("iops") ? count(rate) : `${size(rate)}/s`);
  const words = (name) => name.replace("_", " ").replace("iops", "IOPS");
  return Object.entries(limits ?? {}).map(([name, rate]) => `${show(name, rate)} ${words(name)}`).join(", ");
}

function throttledFact({ requests, total_ms: ms, percent }) {
  return `${percent} % of the last second; ${plural(requests, "request")} and ${duration(Math.ceil(ms / 1000))} in all`;
}

function volumeFacts(volume) {
  const { attachment, parent, job, space } = volume;
  const report = reportOf(volume);
  const load = report?.load.p50_us ? report.load : null;
  return facts([
    ["State", stateFact(volume, volumeState(volume))],
    ["Size", `${size(volume.size)}, ${plural(volume.chunks, "chunk")} allocated`],
    ["Used", space && `${size(space.stored)} with its snapshots, ${size(space.on_disks)} on disks`],
    ["Deleted parents", space?.deleted_parents ? `${size(space.deleted_parents)}, shared by their clones` : null],
    ["Copies", copiesFact(volume)],
    ["Attached to", attachment ? nodeLink(attachment.node_name) : "no node"],
    ["Failover", failoverFact(volume)],
    ["Socket", report?.socket && el("code", report.socket)],
    ["Guest", report && guestFact(report)],
    ["Latency", load && `p50 ${micros(load.p50_us)}, p99 ${micros(load.p99_us)}`],
    ["Average request", load && timeFact(load.parts)],
    ["Last backup", volume.read_only ? null : lastBackupFact(volume.last_backup)],
    ["Replication group", volume.replication && replicationFact(volume.replication)],
    ...labelFacts(volume, labelLinks(volume)),
    ["Encryption", { encrypted: "AES-256-XTS", "key-deleted": "unreadable: its key was deleted" }[volume.encryption]],
    ["Type", volume.qos?.volume_type],
    ["I/O limits", limitsFact(volume.qos?.limits)],
    ["Project's I/O limits", limitsFact(volume.qos?.project_limits)],
    ["Throttled", report?.load.throttled && throttledFact(report.load.throttled)],
    ["Disk class", volume.class],
    ["Changing", volume.storage_change && changeFact(volume.storage_change)],
    ...coldFacts(volume, report),
    ["Cloned from", parent && parentFact(parent)],
    ["Restored from", volume.restoring],
    ["Job", job && `${job.kind} by ${job.by} since ${moment(job.since)}`],
  ]);
}

const BEHIND_COLUMNS = [
  { head: "Disk", css: ".short", by: ({ disk }) => disk, show: diskLink },
  { head: "Node", css: ".wide", by: ({ node }) => nodeOf(node), show: nodeLink },
  { head: "Chunks", css: ".n", by: ({ chunks }) => chunks },
  { head: "Repair", css: ".text", by: ({ doing }) => sentence(doing), show: prose },
];

// Copies that are not up to date, by disk and reason: thousands have one cause.
function behindSection(route, report) {
  if (!report?.degraded.length) return null;
  const groups = new Map();
  for (const copy of report.degraded.flatMap((chunk) => chunk.behind)) {
    const key = `${copy.disk} ${copy.doing}`;
    groups.set(key, { ...copy, chunks: (groups.get(key)?.chunks ?? 0) + 1 });
  }
  const [told, all] = [report.degraded.length, report.degraded_chunks];
  const reach = told < all ? el("p.quiet", `Of the first ${told} of ${count(all)} degraded chunks.`) : null;
  return section("Degraded chunks", table(route, "Degraded chunks", BEHIND_COLUMNS, [...groups.values()]), reach);
}

// The API's "write-exclusive-all-registrants" is shown as "write exclusive, all registrants".
const reservationFact = (type) => type?.replaceAll("-", " ").replace(/ (all )?registrants/, ",$&") ?? "none";

const INITIATOR_COLUMNS = [
  { head: "Initiator", css: ".text", by: ({ name }) => name },
  { head: "Reserves", by: ({ by_name: byName }) => (byName ? "by name" : "by session") },
];

const KEY_COLUMNS = [
  { head: "Key", css: ".text", by: ({ key }) => `0x${key}` },
  { head: "Initiator", css: ".text", by: ({ initiator }) => initiator },
  { head: "Session", css: ".text.wide", by: ({ isid }) => isid ?? "all" },
  { head: "Holder", css: ".short", by: ({ holder }) => (holder ? "yes" : "no") },
];

function iscsiSections(route, { iscsi, attachment }) {
  if (!iscsi) return null;
  const { registrations, reservation } = iscsi.reservations;
  const summary = facts([
    ["Target", el("code", iscsi.target)],
    ["Portals", iscsi.portals.join(", ") || "none; run levee target"],
    ["Served by", iscsi.served && attachment ? nodeLink(attachment.node_name) : "no target"],
    ["Shared", iscsi.shared ? "yes" : "no"],
    ["Reservation", reservationFact(reservation)],
  ]);
  const keys = table(route, "Reservation keys", KEY_COLUMNS, registrations);
  return [
    section("iSCSI", summary),
    section("Initiators", table(route, "Initiators", INITIATOR_COLUMNS, iscsi.initiators)),
    registrations.length ? section("Reservation keys", keys) : null,
  ];
}

function volumeCharts({ moments, volumes }, name) {
  const points = volumes.find((volume) => volume.volume === name)?.points ?? [];
  const iops = points.map((point) => point?.requests ?? null);
  // Without requests there is no latency.
  const latencies = (key) => points.map((point) => point?.[key] || null);
  const lines = { "p99 ": latencies("p99_us"), "p50 ": latencies("p50_us") };
  return el(
    "div.pair",
    section(null, chart("IOPS", linear, count, moments, { "": iops })),
    section(null, chart("Latency", logarithmic, micros, moments, lines)),
  );
}

const volumePage = {
  title: ({ name }) => `Volume ${name}`,
  async load({ name }) {
    const of = encodeURIComponent(name);
    const [volume, history, snapshots, events] = await Promise.all([
      find(`/v1/volumes/${of}?space=true`),
      get(`/v1/history?limit=${MAX_ITEMS}`),
      find(`/v1/snapshots?limit=${MAX_ITEMS}&volume=${of}`),
      newestEvents(),
    ]);
    return { volume, history, snapshots: snapshots?.items ?? [], events };
  },
  actions: ({ volume, snapshots }) => volumeActions(volume, snapshots),
  show({ volume, history, snapshots, events }, route) {
    const { name } = route;
    const its = eventsOf(events, ({ kind, subject }) =>
      kind === "snapshot" ? subject.startsWith(`${name}@`) : kind === "volume" && subject === name,
    );
    if (!volume) return [missing("volume", name), its];
    return [
      section(null, volumeFacts(volume)),
      volumeCharts(history, name),
      behindSection(route, reportOf(volume)),
      iscsiSections(route, volume),
      section("Snapshots", snapshotTable(route, snapshots, name)),
      its,
    ];
  },
};
