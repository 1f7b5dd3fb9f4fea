// The whole cluster on one page.

const HISTORY_VOLUMES = 100;

const tile = (title, value, note) => el("li", el("span", title), el("b", value), el("small", note));

const classTile = ({ class: name, used, reported }) =>
  tile(`${name.toUpperCase()} used`, `${percentOf(used, reported)} %`, `${size(used)} of ${size(reported)}`);

// The API counts volumes only in this summary; listing them all at each refresh would be too slow.
function volumesTile() {
  const [, volumes, attached] = /(\d+) volumes?, (\d+) attached/.exec(known.health.summary) ?? [];
  return volumes ? tile("Volumes", volumes, `${attached} attached`) : null;
}

function roomTile({ bytes, copies, has_spare_node: hasSpare }) {
  const spare = hasSpare ? " and a spare node" : "";
  const why = bytes === 0 && !hasSpare ? ": too few nodes are up and have free space" : "";
  return tile("Room for data", size(bytes), `with ${plural(copies, "copy", "copies")}${spare}${why}`);
}

function tiles({ capacity, disks, load }) {
  const { nodes } = known;
  const { guests } = load;
  const { used, reported, provisioned, provisionable } = capacity;
  const up = nodes.filter((node) => node.state === "up").length;
  const serving = disks.filter((disk) => disk.status === "in service").length;
  return el("ul.tiles", [
    tile("Nodes", `${up} of ${nodes.length}`, "up"),
    tile("Disks", `${serving} of ${disks.length}`, "in service"),
    volumesTile(),
    tile("Used", `${percentOf(used, reported)} %`, `${size(used)} of ${size(reported)}`),
    ...(capacity.classes?.length > 1 ? capacity.classes.map(classTile) : []),
    capacity.room ? roomTile(capacity.room) : null,
    tile("Provisioned", size(provisioned), provisionable ? `of ${size(provisionable)}` : "no limit"),
    tile("IOPS", count(requests(guests)), `${count(guests.writes)} writes`),
    tile("Throughput", perSecond(bytes(guests)), `${perSecond(guests.write_bytes)} written`),
  ]);
}

function loadCharts({ moments, volumes }) {
  const of = volumes.length < HISTORY_VOLUMES ? "all volumes" : `the ${HISTORY_VOLUMES} busiest volumes`;
  const at = (i, key) => volumes.map(({ points }) => points[i]?.[key] ?? 0);
  const iops = moments.map((_, i) => sum(at(i, "requests")));
  const slowest = moments.map((_, i) => Math.max(0, ...at(i, "p99_us")) || null);
  return el(
    "div.pair",
    section(null, chart(`IOPS of ${of}`, linear, count, moments, { "": iops })),
    section(null, chart("Latency of the slowest volume", logarithmic, micros, moments, { "p99 ": slowest })),
  );
}

const lastOf = ({ points }) => points.at(-1) ?? {};
const highestOf = ({ points }) => Math.max(...points.map((point) => point?.p99_us ?? 0));

const BUSIEST_COLUMNS = [
  { head: "Volume", css: ".name", by: ({ volume }) => volume, show: volumeLink },
  { head: "IOPS", css: ".n", by: (volume) => lastOf(volume).requests, show: orDash(count) },
  { head: "Throughput", css: ".n.wide", by: (volume) => lastOf(volume).bytes, show: orDash(perSecond) },
  { head: "p99", css: ".n", by: (volume) => lastOf(volume).p99_us, show: micros },
  { head: "Highest p99", css: ".n.wide", by: highestOf, show: micros },
];

function busiestSection(route, { volumes }) {
  const busy = volumes.filter(({ points }) => points.some((point) => point?.requests)).slice(0, 10);
  return section("Busiest volumes of the last ten minutes", table(route, "Busiest volumes", BUSIEST_COLUMNS, busy));
}

const memberState = ({ id, alive, trouble }) => stateOf(conditionOf("member", id), trouble, alive);
const memberTag = (status, member) => stateTag({ status }, memberState(member));

function membersSection(route, { leader, items: members }) {
  const columns = [
    { head: "Id", css: ".tiny", by: (member) => member.id },
    { head: "Address", css: ".name", by: (member) => member.url.replace("http://", "") },
    { head: "State", by: ({ alive }) => (alive ? "up" : "unreachable"), show: memberTag },
    { head: "Role", css: ".short", by: (member) => (member.id === leader ? "leader" : member.role) },
  ];
  const why = (member) => memberState(member).why;
  return section("Meta servers", table(route, "Meta servers", columns, members, { why }));
}

const overviewPage = {
  title: () => "Overview",
  async load() {
    const names = ["capacity", "repair", "rebalance", "maintenance", "members"].map((name) => get(`/v1/${name}`));
    const loads = [get("/v1/load?limit=1"), get(`/v1/history?limit=${HISTORY_VOLUMES}`)];
    const [capacity, repair, rebalance, maintenance, members] = await Promise.all(names);
    const [load, history, disks, events] = await Promise.all([...loads, all("/v1/disks"), newestEvents()]);
    return { capacity, load, history, repair, rebalance, maintenance, members, disks, events };
  },
  show: (seen, route) => [
    healthSection(),
    tiles(seen),
    loadCharts(seen.history),
    el(
      "div.pair",
      el("div.stack", progressSection(seen), membersSection(route, seen.members)),
      busiestSection(route, seen.history),
    ),
    section("Latest events", eventList(seen.events.slice(0, 8)), el("p", link("All events", "events"))),
  ],
};
