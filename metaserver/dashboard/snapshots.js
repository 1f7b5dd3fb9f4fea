// Snapshots, and the images among them.

const SNAPSHOT_COLUMNS = [
  { head: "Snapshot", css: ".name", by: ({ volume, name }) => `${volume}@${name}`, show: snapshotLink },
  { head: "Taken", css: ".time", by: (snapshot) => snapshot.created_at, show: moment },
  { head: "State", css: ".wide", by: (snapshot) => snapshot.state },
  { head: "Size", css: ".n.wide", by: (snapshot) => snapshot.size, show: size },
  { head: "Clones", css: ".n.wide", by: (snapshot) => snapshot.clones },
];

const imageLink = (name) => link(name, "snapshots", `${name}@image`);

const IMAGE_COLUMNS = [
  { head: "Image", css: ".name", by: ({ volume }) => volume, show: imageLink },
  { head: "Created", css: ".time", by: (snapshot) => snapshot.created_at, show: moment },
  { head: "Format", css: ".wide", by: ({ image }) => image.format },
  { head: "Size", css: ".n.wide", by: (snapshot) => snapshot.size, show: size },
  { head: "Data", css: ".n.wide", by: ({ image }) => image.data, show: size },
  { head: "Clones", css: ".n.wide", by: (snapshot) => snapshot.clones },
];

function snapshotTable(route, snapshots, volume = "VOLUME") {
  const hint = volume.includes("@") ? "" : ` \`levee snapshot create ${volume}@NAME\` takes one.`;
  return table(route, "Snapshots", SNAPSHOT_COLUMNS, snapshots, { empty: `No snapshots.${hint}` });
}

const NO_IMAGES = "No images. `levee image import FILE NAME` imports one.";

const snapshotsPage = {
  title: () => "Snapshots",
  load: (route) => onePage("/v1/snapshots", route.query.get("after") ?? ""),
  show: ({ items, next }, route) => [
    section(null, snapshotTable(route, items)),
    paging(route, "snapshot", items, next),
  ],
};

const imagesPage = {
  title: () => "Images",
  load: (route) => onePage("/v1/images", route.query.get("after") ?? ""),
  actions: ({ items }) => [items.length && imageAction()],
  show: ({ items, next }, route) => [
    section(null, table(route, "Images", IMAGE_COLUMNS, items, { empty: NO_IMAGES })),
    paging(route, "image", items, next),
  ],
};

const snapshotFacts = (snapshot) => facts([
  ["Volume", volumeLink(snapshot.volume)],
  ["Taken", moment(snapshot.created_at)],
  ["State", snapshot.state],
  ["Size", size(snapshot.size)],
  ["Clones", snapshot.clones],
  ...labelFacts(snapshot),
  ["Image", snapshot.image && `${snapshot.image.format}, ${size(snapshot.image.data)} of data`],
]);

const snapshotPage = {
  title: ({ name }) => `Snapshot ${name}`,
  async load({ name }) {
    const [volume, snapshot] = name.split("@").map(encodeURIComponent);
    const path = `/v1/volumes/${volume}/snapshots/${snapshot}`;
    const [found, events] = await Promise.all([find(path), newestEvents()]);
    return { found, events };
  },
  actions: ({ found }) => snapshotActions(found),
  show({ found, events }, { name }) {
    const its = eventsOf(events, ({ kind, subject }) => kind === "snapshot" && subject === name);
    return [found ? section(null, snapshotFacts(found)) : missing("snapshot", name), its];
  },
};
