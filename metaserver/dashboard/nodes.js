// The list of nodes, and one of them.

const place = (node) => [node.zone, node.rack].filter(Boolean).join(" / ");

function nodeTable(route, nodes, load) {
  const busy = new Map(load.nodes.map((node) => [node.node, node]));
  const columns = [
    { head: "Node", css: ".name", by: (node) => node.name, show: nodeLink },
    { head: "State", css: ".state", by: (node) => node.status, show: (_, node) => stateTag(node, nodeState(node)) },
    { head: "Zone / rack", css: ".wide", by: place },
    { head: "Disks", css: ".n.wide", by: (node) => node.disks.length },
    { head: "Volumes", css: ".n.wide", by: (node) => busy.get(node.id)?.volumes, show: orDash(count) },
    ...loadColumns((node) => busy.get(node.id)?.guests),
  ];
  return table(route, "Nodes", columns, nodes, (node) => nodeState(node).why);
}

const nodesPage = {
  title: () => "Nodes",
  load: () => get(`/v1/load?limit=${MAX_ITEMS}`),
  show: (load, route) => [
    filters(route, known.nodes),
    section(null, nodeTable(route, filtered(route, known.nodes), load)),
  ],
};

function nodeFacts(node, busy) {
  const work = (load) => `${count(requests(load))} IOPS, ${perSecond(bytes(load))}`;
  return facts([
    ["State", stateFact(node, nodeState(node))],
    ["Zone / rack", place(node)],
    ["Guests", busy && work(busy.guests)],
    ["Disks", busy && `${work(busy.disks)}, copying included`],
    ["Data addresses", node.cores.join(", ")],
    ["Links", `${node.tcp_links ?? 0} TCP, ${node.rdma_links ?? 0} RDMA`],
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

const nodePage = {
  title: ({ name }) => `Node ${name}`,
  async load() {
    const loads = [get(`/v1/load?limit=${MAX_ITEMS}`), all("/v1/disks"), newestEvents()];
    const [load, disks, events] = await Promise.all(loads);
    return { load, disks, events };
  },
  actions: (_, { name }) => nodeActions(known.nodes.find((node) => node.name === name)),
  show({ load, disks, events }, route) {
    const node = known.nodes.find((node) => node.name === route.name);
    const its = disks.filter((disk) => disk.node === node?.id);
    const isIts = ({ kind, subject }) =>
      kind === "disk" ? its.some((disk) => String(disk.id) === subject) : kind !== "volume" && subject === route.name;
    if (!node) return [missing("node", route.name), eventsOf(events, isIts)];
    const busy = load.nodes.find((busy) => busy.node === node.id);
    return [
      section(null, nodeFacts(node, busy)),
      section("Disks", diskTable(route, its)),
      servedSection(route, load, node, busy),
      eventsOf(events, isIts),
    ];
  },
};
