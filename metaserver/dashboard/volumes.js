// The list of volumes.

// Whether a guest has the volume.
function guest(report) {
  const frontEnd = report?.front_end;
  if (!frontEnd?.connected) return "none";
  return frontEnd.started ? "running" : "connected";
}

const reportOf = (volume) => volume.attachment?.report;
const nodeNameOf = (volume) => volume.attachment?.node_name ?? "";
const volumeTag = (_, volume) => stateTag(volume, volumeState(volume));

const VOLUME_COLUMNS = [
  { head: "Volume", css: ".name", by: (volume) => volume.name, show: volumeLink },
  { head: "State", css: ".state", by: (volume) => volume.status, show: volumeTag },
  { head: "Size", css: ".n.wide", by: (volume) => volume.size, show: size },
  { head: "Copies", css: ".n.wide", by: (volume) => volume.copies },
  { head: "Node", css: ".wide", by: nodeNameOf, show: (name) => name && nodeLink(name) },
  { head: "Guest", css: ".wide", by: (volume) => guest(reportOf(volume)) },
  ...loadColumns((volume) => reportOf(volume)?.load.load),
  { head: "p99", css: ".n.wide", by: (volume) => reportOf(volume)?.load.p99_us, show: micros },
];

const volumeTable = (route, volumes) =>
  table(route, "Volumes", VOLUME_COLUMNS, volumes, (volume) => volumeState(volume).why);

const volumesPage = {
  title: () => "Volumes",
  load: (route) => onePage("/v1/volumes", route.query.get("after") ?? ""),
  actions: () => [{ label: "Create volume", ask: askCreate }],
  show: ({ items, next }, route) => [
    filters(route, items),
    section(null, volumeTable(route, filtered(route, items))),
    paging(route, "volume", items, next),
  ],
};
