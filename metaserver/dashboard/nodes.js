// The list of nodes, and one of them.

const place = (node) => [node.zone, node.rack].filter(Boolean).join(" / ");

// The disks of a node as one. Its use is unknown until all of them have reported.
const totalOf = (disks) => ({
  capacity: sum(disks.map((disk) => disk.capacity)),
  used: disks.length ? sum(disks.map((disk) => disk.used ?? NaN)) : NaN,
});
const liveDisks = (node, disks) => disks.filter((disk) => disk.node === node.id && disk.state !== "dead");
// The load of a node that is down is unknown.
const busyOf = (node, load) => (node.state === "up" ? load.nodes.find((busy) => busy.node === node.id) : undefined);

function nodeTable(route, nodes, { load, disks }) {
  const totals = new Map(nodes.map((node) => [node, totalOf(liveDisks(node, disks))]));
  const columns = [
    { head: "Node", css: ".name", by: (node) => node.name, show: nodeLink },
    { head: "State", css: ".state", by: (node) => node.status, show: (_, node) => stateTag(node, nodeState(node)) },
    { head: "Zone / rack", css: ".wide.extra", by: place },
    { head: "Version", css: ".wide", by: (node) => node.software?.version ?? "unknown" },
    { head: "Disks", css: ".n.short.wide.extra", by: (node) => node.disks.length },
    { head: "Used", css: ".n.used.wide", by: (node) => usedPercent(totals.get(node)), show: orDash(bar) },
    { head: "Size", css: ".n.wide", by: (node) => totals.get(node).capacity, show: size },
    { head: "Volumes", css: ".n.wide.extra", by: (node) => busyOf(node, load)?.volumes, show: orDash(count) },
    ...loadColumns((node) => busyOf(node, load)?.guests),
  ];
  return table(route, "Nodes", columns, nodes, { why: (node) => nodeState(node).why });
}

async function loadHardware() {
  const [load, disks] = await Promise.all([get(`/v1/load?limit=${MAX_ITEMS}`), all("/v1/disks")]);
  return { load, disks };
}

const nodesPage = {
  title: () => "Nodes",
  load: loadHardware,
  show: (hardware, route) => [
    filters(route, known.nodes),
    section(null, nodeTable(route, filtered(route, known.nodes), hardware)),
  ],
};

const softwareFact = ({ version, commit }) => (commit ? `${version} (${commit})` : version);

function nodeFacts(node, busy, total) {
  const work = (load) => `${count(requests(load))} IOPS, ${perSecond(bytes(load))}`;
  return facts([
    ["State", stateFact(node, nodeState(node))],
    ["Zone / rack", place(node)],
    ["Version", node.software && softwareFact(node.software)],
    ["Size", size(total.capacity)],
    ["Used", usedFact(total)],
    ["Guests", busy && work(busy.guests)],
    ["Disks", busy && `${work(busy.disks)}, copying included`],
    ["Data addresses", node.cores.join(", ")],
    ["Links", busy && `${node.tcp_links ?? 0} TCP, ${node.rdma_links ?? 0} RDMA`],
    ["Admin address", node.admin_url],
  ]);
}

const SERVED_COLUMNS = [
  { head: "Volume", css: ".name", by: ({ volume }) => volume, show: volumeLink },
  { head: "State", css: ".state", by: (volume) => volume.status },
  ...loadColumns((volume) => volume.load),
  { head: "p99", css: ".n.wide", by: (volume) => volume.p99_us, show: micros },
];

// Volumes that a node serves, as far as they are among the busiest of the cluster.
function servedSection(route, load, node, busy) {
  const served = load.volumes.filter((volume) => volume.node === node.id);
  const left = (busy?.volumes ?? 0) - served.length;
  const reach = left > 0 ? el("p.quiet", `${plural(left, "less busy volume")} not shown.`) : null;
  return section("Volumes served", table(route, "Volumes served", SERVED_COLUMNS, served), reach);
}

// A node that is down reports no volumes, so they are looked up.
async function strandedOn(name) {
  const isDown = (await all("/v1/nodes")).some((node) => node.name === name && node.state === "down");
  const isIts = ({ attachment }) => attachment?.node_name === name && !attachment.repair;
  return isDown ? (await all(MEASURED_VOLUMES)).filter(isIts) : null;
}

const nodePage = {
  title: ({ name }) => `Node ${name}`,
  async load({ name }) {
    const [hardware, stranded, events] = await Promise.all([loadHardware(), strandedOn(name), newestEvents()]);
    return { ...hardware, stranded, events };
  },
  actions: ({ stranded }, { name }) =>
    selectionActions(stranded ?? []) ?? nodeActions(known.nodes.find((node) => node.name === name), stranded ?? []),
  show({ load, disks, stranded, events }, route) {
    const node = known.nodes.find((node) => node.name === route.name);
    const its = disks.filter((disk) => disk.node === node?.id);
    const isIts = ({ kind, subject }) =>
      kind === "disk" ? its.some((disk) => String(disk.id) === subject) : kind !== "volume" && subject === route.name;
    if (!node) return [missing("node", route.name), eventsOf(events, isIts)];
    const busy = busyOf(node, load);
    return [
      section(null, nodeFacts(node, busy, totalOf(liveDisks(node, disks)))),
      section("Disks", diskTable(route, its)),
      stranded ? section("Volumes attached", volumeTable(route, stranded)) : servedSection(route, load, node, busy),
      eventsOf(events, isIts),
    ];
  },
};
