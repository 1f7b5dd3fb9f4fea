// Volumes by name or label, and nodes and disks by name, number or path.

// The list of volumes begins after a name: the one just before the text. No name has a character above `~`.
function justBefore(text) {
  const last = text.charCodeAt(text.length - 1);
  return `${text.slice(0, -1)}${String.fromCharCode(last - 1)}~`;
}

// Like the API's label selector: `KEY=VALUE` or `KEY`, and all of several that are separated by commas.
function hasLabels(volume, selector) {
  const terms = [...labelsOf(volume), ...Object.keys(volume.labels ?? {})];
  return selector.split(",").every((term) => terms.includes(term.trim()));
}

// Beyond the volumes that a scan reaches, names are still found by their beginning.
async function findVolumes(text) {
  const { items, isComplete } = await scan(MEASURED_VOLUMES);
  const later = isComplete ? [] : (await onePage(MEASURED_VOLUMES, justBefore(text))).items;
  const candidates = [...items, ...later.filter(({ name }) => name > items.at(-1)?.name)];
  const isMeant = (volume) => volume.name.toLowerCase().includes(text.toLowerCase()) || hasLabels(volume, text);
  const found = candidates.filter(isMeant);
  const notes = [
    found.length > MAX_ITEMS && `The first ${MAX_ITEMS} of ${count(found.length)}.`,
    !isComplete && `After the first ${count(items.length)} volumes, only the beginnings of names were searched.`,
  ];
  return { volumes: found.slice(0, MAX_ITEMS), notes: notes.filter(Boolean) };
}

const FOUND_COLUMNS = [
  ...VOLUME_COLUMNS.filter(({ head }) => !["Throughput", "p99"].includes(head)),
  { head: "Labels", css: ".text.wide", by: (volume) => labelsOf(volume).join(), show: (_, one) => labelLinks(one) },
];

function foundHardware(route, hardware) {
  const { name } = route;
  const nodes = known.nodes.filter((node) => node.name.includes(name));
  const isMeant = (disk) => String(disk.id) === name.replace(/^disk /, "") || disk.path.includes(name);
  const disks = hardware.disks.filter(isMeant);
  return [
    nodes.length && section("Nodes", nodeTable(route, nodes, hardware)),
    disks.length && section("Disks", diskTable(route, disks)),
  ];
}

const searchPage = {
  title: ({ name }) => `Search: ${name}`,
  async load({ name }) {
    const [found, hardware] = await Promise.all([findVolumes(name), isConfined() ? null : loadHardware()]);
    return { ...found, hardware };
  },
  actions: ({ volumes }) => selectionActions(volumes) ?? [],
  show({ volumes, notes, hardware }, route) {
    const empty = "No volume has this in its name, or as a label. Search for labels as `KEY` or `KEY=VALUE`.";
    const found = volumeTable(route, volumes, { columns: FOUND_COLUMNS, empty });
    return [
      section("Volumes", found, notes.map((note) => el("p.quiet", note))),
      ...(hardware ? foundHardware(route, hardware) : []),
    ];
  },
};
