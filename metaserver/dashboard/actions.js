// What operators can change. The server checks roles and values; dialogs say what an action costs.

const CHUNK_SIZE = 64 * 2 ** 20;
const DEFAULT_COPIES = 3;
const DEFAULT_MIN_COPIES = 2;
const SNAPSHOT_WAIT_MS = 5000;

const volumePath = (name) => `/v1/volumes/${encodeURIComponent(name)}`;
const sizeField = (label) => textField("size", label, "Such as 512M, 10G or 1.5T.");

const askCreate = () => ({
  title: "Create a volume",
  text: ["The volume takes space only for what is written to it."],
  fields: [
    textField("name", "Name"),
    sizeField("Size"),
    choiceField("copies", "Copies", [1, 2, 3, 4, 5].map((n) => [n, n > 1 ? n : "1 (no redundancy)"]), DEFAULT_COPIES),
  ],
  async run(values) {
    const copies = Number(values.copies);
    const wanted = { name: values.name.trim(), size: parseSize(values.size), copies };
    await send("POST", "/v1/volumes", { ...wanted, min_copies: Math.min(copies, DEFAULT_MIN_COPIES) });
    return ["Volume ", volumeLink(wanted.name), " is created."];
  },
});

const askResize = (volume) => ({
  title: `Resize volume ${volume.name}`,
  text: [`Its size is ${size(volume.size)}. It can only grow here, and cannot shrink once the new part is written.`],
  fields: [sizeField("New size")],
  async run(values) {
    const resized = await send("POST", `${volumePath(volume.name)}/resize`, { size: parseSize(values.size) });
    return `Volume ${volume.name} now has ${size(resized.size)}.`;
  },
});

const askSnapshot = ({ name }) => ({
  title: `Take a snapshot of volume ${name}`,
  text: ["The snapshot contains all acknowledged writes, but not what a guest still has in its cache."],
  fields: [textField("name", "Name of the snapshot")],
  async run(values) {
    const snapshots = [{ volume: name, snapshot: values.name.trim() }];
    const [taken] = (await send("POST", `/v1/snapshots?wait_ms=${SNAPSHOT_WAIT_MS}`, { snapshots })).snapshots;
    return ["Snapshot ", snapshotLink(`${name}@${taken.name}`), taken.state === "done" ? " is taken." : " is pending."];
  },
});

function askAttach({ name }) {
  const nodes = known.nodes.filter((node) => node.state === "up" && !node.draining);
  return {
    title: `Attach volume ${name}`,
    text: ["Choose the node on which its guest will run."],
    fields: [choiceField("node", "Node", [["", "Any node"], ...nodes.map((node) => [node.name, node.name])], "")],
    async run({ node }) {
      const { attachment } = await send("POST", `${volumePath(name)}/attach`, node ? { node } : {});
      return `Volume ${name} is attached to ${attachment.node_name}.`;
    },
  };
}

// Only a detach that was confirmed with the guest in view is forced: one that connects later is not cut off.
function askDetach(volume) {
  const { name } = volume;
  const isUsed = guest(reportOf(volume)) !== "none";
  const loss = "A guest uses this volume. It loses its disk, and all data that it has not written yet.";
  const question = {
    title: `Detach volume ${name}`,
    text: [isUsed ? loss : "No guest is known to use this volume. Its socket is removed, and its data is kept."],
    async run() {
      await send("POST", `${volumePath(name)}/detach?force=${isUsed}`);
      return `Volume ${name} is detached.`;
    },
  };
  return isUsed ? withTypedName(name, question) : question;
}

async function askDeleteVolume(volume) {
  const { retention_seconds: kept } = await get("/v1/trash/policy");
  const isKept = kept && (volume.job?.kind ?? "export") === "export";
  const { name, snapshots } = volume;
  const most = Math.min(volume.chunks * CHUNK_SIZE, volume.size);
  const unwritten = volume.parent ? "an unchanged clone" : "which is empty";
  return withTypedName(name, {
    title: `Delete volume ${name}`,
    text: [
      `This deletes volume ${name}, ${most ? `with up to ${size(most)} of data` : unwritten}.`,
      isKept ? `It stays in the trash for ${duration(kept)}, unless its space is needed.` : "It cannot be undone.",
      snapshots && `It has ${plural(snapshots, "snapshot")}, which must be deleted first.`,
    ],
    async run() {
      await send("DELETE", volumePath(name));
      return `Volume ${name} is deleted.`;
    },
  });
}

function askDeleteSnapshot(snapshot) {
  const { volume, clones } = snapshot;
  const name = `${volume}@${snapshot.name}`;
  return withTypedName(name, {
    title: `Delete snapshot ${name}`,
    text: [
      `The content that volume ${volume} had at ${moment(snapshot.created_at)} (${size(snapshot.size)}) is lost: ` +
        "it can no longer be cloned or rolled back to. The volume itself does not change.",
      clones && `Its ${plural(clones, "clone keeps", "clones keep")} working.`,
    ],
    async run() {
      await send("DELETE", `${volumePath(volume)}/snapshots/${encodeURIComponent(snapshot.name)}`);
      return `Snapshot ${name} is deleted${clones ? " as soon as no clone needs it" : ""}.`;
    },
  });
}

// The forecast covers only chunks that exist; those that are written later need nodes too.
async function lackOfNodes(leaving) {
  const [disks, volumes] = await Promise.all([all("/v1/disks"), all("/v1/volumes")]);
  const leaves = (disk) => leaving.disks?.includes(disk.id) || leaving.nodes?.includes(nodeOf(disk.node));
  const staying = disks.filter((disk) => disk.state === "in-service" && !leaves(disk));
  const left = new Set(staying.map((disk) => disk.node)).size;
  const volume = volumes.find(({ copies }) => copies > left);
  if (!volume) return null;
  const need = `volume ${volume.name} needs ${volume.copies} for its copies`;
  return el("strong", `${plural(left, "node")} would be left with disks in service, but ${need}. Add a node first.`);
}

async function askDrain(what, leaving, setDraining) {
  const { verdict, copies, homeless } = await request("POST", "/v1/what-if", { body: leaving });
  const lack = await lackOfNodes(leaving);
  return {
    title: `Drain ${what}`,
    isRisky: homeless > 0 || Boolean(lack),
    text: [
      `The cluster loses the capacity of ${what}: it gets no new copies, and its copies are moved to other disks.`,
      leaving.nodes && "Volumes that it serves stay there until they are detached.",
      (copies || homeless) && sentence(verdict),
      lack,
    ],
    run: () => setDraining(true).then(() => sentence(`${what} is being drained`)),
  };
}

function drainAction(what, isDraining, leaving, setDraining) {
  if (!isDraining) return { label: "Drain", ask: () => askDrain(what, leaving, setDraining) };
  const ask = () => ({
    title: `Return ${what} to service`,
    text: ["It gets new copies again. Those that were moved stay where they are."],
    run: () => setDraining(false).then(() => sentence(`${what} is in service`)),
  });
  return { label: "Return to service", ask };
}

function volumeActions(volume) {
  if (!volume || volume.image) return [];
  // A confirmation describes the volume as it is now, not as the page last saw it.
  const action = (label, ask) => ({ label, ask: () => get(volumePath(volume.name)).then(ask) });
  const isAttached = volume.attachment && !volume.attachment.repair;
  const serving = isAttached ? action("Detach", askDetach) : action("Attach", askAttach);
  // The initiators are the volume's user: it can be neither attached nor deleted, and a target attaches it again.
  const isFree = !volume.iscsi?.initiators.length;
  if (volume.read_only) return [isFree && serving];
  const removal = isFree && !isAttached && !volume.protected && action("Delete", askDeleteVolume);
  return [isFree && serving, action("Resize", askResize), action("Take snapshot", askSnapshot), removal];
}

function snapshotActions(snapshot) {
  if (!snapshot || snapshot.image || snapshot.protected || snapshot.state === "deleting") return [];
  return [{ label: "Delete", ask: () => askDeleteSnapshot(snapshot) }];
}

function nodeActions(node) {
  if (!node || node.removed) return [];
  const setDraining = (drain) => send("POST", `/v1/nodes/${node.id}/state`, { drain });
  return [drainAction(`node ${node.name}`, node.draining, { nodes: [node.name] }, setDraining)];
}

function diskActions(disk) {
  if (!disk || disk.state === "dead") return [];
  const setDraining = (on) => send("POST", `/v1/disks/${disk.id}/state`, { state: on ? "draining" : "in-service" });
  const what = `disk ${disk.id} of ${nodeOf(disk.node)}`;
  return [drainAction(what, disk.state === "draining", { disks: [disk.id] }, setDraining)];
}
