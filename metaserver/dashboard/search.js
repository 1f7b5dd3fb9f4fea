// Volumes, nodes and disks by what was typed.

// The list of volumes begins after a name: the one just before the text. No name has a character above `~`.
function justBefore(text) {
  const last = text.charCodeAt(text.length - 1);
  return `${text.slice(0, -1)}${String.fromCharCode(last - 1)}~`;
}

const searchPage = {
  title: ({ name }) => `Search: ${name}`,
  async load({ name }) {
    const allDisks = isConfined() ? [] : all("/v1/disks");
    const answers = [onePage("/v1/volumes", justBefore(name)), allDisks, get(`/v1/load?limit=${MAX_ITEMS}`)];
    const [volumes, disks, load] = await Promise.all(answers);
    return { volumes: volumes.items.filter((volume) => volume.name.startsWith(name)), disks, load };
  },
  show({ volumes, disks, load }, route) {
    const { name } = route;
    const nodes = known.nodes.filter((node) => node.name.includes(name));
    const isMeant = (disk) => String(disk.id) === name.replace(/^disk /, "") || disk.path.includes(name);
    const reach = volumes.length < MAX_ITEMS ? null : el("p.quiet", `The first ${MAX_ITEMS}.`);
    return [
      section(`Volumes whose names begin with “${name}”`, volumeTable(route, volumes), reach),
      !isConfined() && section(`Nodes whose names contain “${name}”`, nodeTable(route, nodes, load)),
      !isConfined() && section(`Disks with this number or path`, diskTable(route, disks.filter(isMeant))),
    ];
  },
};
