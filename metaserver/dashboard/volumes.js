// The list of volumes.

// Whether a guest has the volume.
function guest(report) {
  if (report?.outdated) return "unknown";
  const frontEnd = report?.front_end;
  if (!frontEnd?.connected) return "none";
  return frontEnd.started ? "running" : "connected";
}

const guestName = (report) => (guest(report) === "running" && report.front_end.guest) || guest(report);

const MEASURED_VOLUMES = "/v1/volumes?space=true";

const reportOf = (volume) => volume.attachment?.report;
const loadOf = (volume) => (reportOf(volume)?.outdated ? undefined : reportOf(volume)?.load);
const nodeNameOf = (volume) => volume.attachment?.node_name ?? "";
const volumeTag = (_, volume) => stateTag(volume, volumeState(volume));

const VOLUME_COLUMNS = [
  { head: "Volume", css: ".name", by: (volume) => volume.name, show: volumeLink },
  { head: "State", css: ".state", by: (volume) => volume.status, show: volumeTag },
  { head: "Size", css: ".n.wide", by: (volume) => volume.size, show: size },
  { head: "Used", css: ".n.wide", by: (volume) => volume.space?.stored, show: orDash(size) },
  { head: "Copies", css: ".n.short.wide", by: (volume) => volume.copies },
  { head: "Node", css: ".wide", by: nodeNameOf, show: (name) => name && nodeLink(name) },
  { head: "Guest", css: ".wide.extra", by: (volume) => guestName(reportOf(volume)) },
  ...loadColumns((volume) => loadOf(volume)?.load),
  { head: "p99", css: ".n.wide.extra", by: (volume) => loadOf(volume)?.p99_us, show: micros },
];

function volumeTable(route, volumes, { columns = VOLUME_COLUMNS, empty } = {}) {
  const why = (volume) => volumeState(volume).why;
  return table(route, "Volumes", [...selectionColumns(volumes), ...columns], volumes, { why, empty });
}

const NO_VOLUMES = "No volumes. `levee volume create NAME --size 10G` creates one.";

const volumesPage = {
  title: () => "Volumes",
  load: (route) => onePage(MEASURED_VOLUMES, route.query.get("after") ?? ""),
  actions: ({ items }, route) =>
    selectionActions(filtered(route, items)) ?? [{ label: "Create volume", ask: askCreate }, imageAction()],
  show: ({ items, next }, route) => [
    filters(route, items),
    section(null, volumeTable(route, filtered(route, items), items.length ? {} : { empty: NO_VOLUMES })),
    paging(route, "volume", items, next),
  ],
};
