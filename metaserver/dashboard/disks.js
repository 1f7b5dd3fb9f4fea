// The list of disks, and one of them.

// Absent before anything was heard of the disk.
const usedPercent = (disk) => (Number.isFinite(disk.used) ? percentOf(disk.used, disk.capacity) : undefined);
// What was heard last of a disk that cannot be reached is not its load.
const diskLoad = (disk) => (disk.status.includes("unreachable") ? undefined : disk.load?.load);

const DISK_COLUMNS = [
  { head: "Disk", css: ".short", by: (disk) => disk.id, show: diskLink },
  { head: "Node", css: ".name", by: (disk) => nodeOf(disk.node), show: nodeLink },
  { head: "Path", css: ".text.wide", by: (disk) => disk.path },
  { head: "Class", css: ".short.wide", by: (disk) => disk.class },
  { head: "State", css: ".state", by: (disk) => disk.status, show: (_, disk) => stateTag(disk, diskState(disk)) },
  { head: "Used", css: ".n.used", by: usedPercent, show: orDash(bar) },
  { head: "Size", css: ".n.wide", by: (disk) => disk.capacity, show: size },
  { head: "Copies", css: ".n.short.wide.extra", by: (disk) => disk.replicas, show: count },
  ...loadColumns(diskLoad).map((column) => ({ ...column, css: ".n.wide.extra" })),
];

const diskTable = (route, disks) => table(route, "Disks", DISK_COLUMNS, disks, { why: (disk) => diskState(disk).why });

const disksPage = {
  title: () => "Disks",
  load: () => all("/v1/disks"),
  show: (disks, route) => [filters(route, disks), section(null, diskTable(route, filtered(route, disks)))],
};

function usedFact(disk) {
  const percent = usedPercent(disk);
  return percent === undefined ? "unknown" : [bar(percent), `, ${size(disk.used)}`];
}

function diskFacts(disk) {
  const load = diskLoad(disk);
  return facts([
    ["State", stateFact(disk, diskState(disk))],
    ["Node", nodeLink(nodeOf(disk.node))],
    ["Path", el("code", disk.path)],
    ["Class", disk.class],
    ["Size", size(disk.capacity)],
    ["Used", usedFact(disk)],
    ["Copies", count(disk.replicas)],
    ["Load", load && `${count(requests(load))} IOPS, ${perSecond(bytes(load))}, copying included`],
    ["Oldest request", load && disk.load.oldest_io_us ? `${micros(disk.load.oldest_io_us)} old` : null],
    ["Weight", disk.weight === 100 ? null : `${disk.weight} %`],
    ["UUID", disk.uuid],
  ]);
}

const diskPage = {
  title: ({ name }) => `Disk ${name}`,
  async load({ name }) {
    const [disks, events] = await Promise.all([all("/v1/disks"), newestEvents()]);
    return { disk: disks.find((disk) => String(disk.id) === name), events };
  },
  actions: ({ disk }) => diskActions(disk),
  show({ disk, events }, { name }) {
    const its = eventsOf(events, ({ kind, subject }) => kind === "disk" && subject === name);
    return [disk ? section(null, diskFacts(disk)) : missing("disk", name), its];
  },
};
