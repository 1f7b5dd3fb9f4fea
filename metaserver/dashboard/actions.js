// What operators can change. The server checks roles and values; dialogs say what an action costs.

const CHUNK_SIZE = 64 * 2 ** 20;
const COPIES = [1, 2, 3, 4, 5];
const DEFAULT_MIN_COPIES = 2;
const SNAPSHOT_WAIT_MS = 5000;

const sizeField = (label) => textField("size", label, "Such as 512M, 10G or 1.5T.");

const askCreate = () => ({
  title: "Create a volume",
  text: ["The volume takes space only for what is written to it."],
  fields: [
    textField("name", "Name"),
    sizeField("Size"),
    choiceField("copies", "Copies", [["", "Default"], ...COPIES.map((n) => [n, n > 1 ? n : "1 (no redundancy)"])], ""),
  ],
  async run(values) {
    const copies = Number(values.copies) || undefined;
    const wanted = { name: values.name.trim(), size: parseSize(values.size), copies };
    await send("POST", "/v1/volumes", { ...wanted, min_copies: copies && Math.min(copies, DEFAULT_MIN_COPIES) });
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

const askSnapshot = (volumes) => ({
  title: `Take a snapshot of ${counted(volumes)}`,
  text: [
    "The snapshot contains all acknowledged writes, but not what a guest still has in its cache.",
    volumes.length > 1 && "All snapshots are taken at one point in time, or none is.",
  ],
  fields: [textField("name", "Name of the snapshot")],
  async run(values) {
    const snapshots = volumes.map(({ name }) => ({ volume: name, snapshot: values.name.trim() }));
    const taken = (await send("POST", `/v1/snapshots?wait_ms=${SNAPSHOT_WAIT_MS}`, { snapshots })).snapshots;
    const state = taken.every((snapshot) => snapshot.state === "done") ? "taken" : "pending";
    if (taken.length > 1) return `${taken.length} snapshots are ${state}.`;
    return ["Snapshot ", snapshotLink(`${volumes[0].name}@${taken[0].name}`), ` is ${state}.`];
  },
});

const nodeChoices = () =>
  known.nodes.filter((node) => node.state === "up" && !node.draining).map((node) => [node.name, node.name]);

async function attachEach(volumes, node, progress) {
  const attach = ({ name }) => send("POST", `${volumePath(name)}/attach`, node ? { node } : {});
  const nodes = new Set((await changeEach(volumes, progress, attach)).map(nodeNameOf));
  return outcome(volumes, `attached to ${[...nodes].join(", ")}`);
}

const askAttach = (volumes) => ({
  title: `Attach ${counted(volumes)}`,
  text: ["Choose the node on which the guest will run."],
  fields: [choiceField("node", "Node", [["", "Any node"], ...nodeChoices()], "")],
  run: ({ node }, progress) => attachEach(volumes, node, progress),
});

const GUEST_LOSS = "loses its disk, and all data that it has not written yet";

// An attachment to another node takes a volume from one that is down, or claims it after a failover.
function askTakeOver(volumes) {
  const choices = nodeChoices();
  if (!choices.length) throw new Error("no node can take over: all are down or being drained");
  const former = new Set(volumes.map(({ attachment }) => attachment.home ?? attachment.node_name));
  return withTypedNames(volumes, {
    title: `Take over ${counted(volumes)}`,
    text: [
      `A guest that still runs on ${[...former].join(" or ")} is fenced for good: it ${GUEST_LOSS}.`,
      "Acknowledged writes are kept. Afterwards, start the guest on the node that you choose.",
    ],
    fields: [choiceField("node", "Node", choices, nodeNameOf(volumes[0]))],
    run: ({ node }, progress) => attachEach(volumes, node, progress),
  });
}

// Identifies the user of an attachment, also across a failover.
const tenureOf = ({ attachment }) => attachment.continues ?? attachment.attachment;

// Only a detach that was confirmed with the guest in view is forced: one that connects later is not cut off.
function askDetach(volumes) {
  const stranded = volumes.filter(isStranded);
  const used = volumes.filter((volume) => !isStranded(volume) && guest(reportOf(volume)) !== "none");
  const forced = new Set([...used, ...stranded]);
  const question = {
    title: `Detach ${counted(volumes)}`,
    text: [
      used.length && `In use by a guest: ${namesOf(used)}. The guest ${GUEST_LOSS}.`,
      stranded.length && `On a node that is down: ${namesOf(stranded)}. A guest that still runs there ${GUEST_LOSS}.`,
      !forced.size && "No guest is known to be connected. The socket is removed, and the data is kept.",
    ],
    async run(_, progress) {
      await changeEach(volumes, progress, (volume, now) => {
        const isReplaced = isAttached(now) && tenureOf(now) !== tenureOf(volume);
        if (isReplaced) throw conflict(`volume '${volume.name}' has another user now, and was not detached`);
        return send("POST", `${volumePath(volume.name)}/detach?force=${forced.has(volume)}`);
      });
      return outcome(volumes, "detached");
    },
  };
  return forced.size ? withTypedNames(volumes, question) : question;
}

function contentOf(volumes) {
  const most = sum(volumes.map((volume) => Math.min(volume.chunks * CHUNK_SIZE, volume.size)));
  if (most) return `with up to ${size(most)} of data`;
  if (volumes.length > 1) return "to which nothing was written";
  return volumes[0].parent ? "an unchanged clone" : "which is empty";
}

async function askDeleteVolumes(volumes) {
  const { retention_seconds: kept } = await get("/v1/trash/policy");
  const final = volumes.filter(({ job }) => !kept || (job?.kind ?? "export") !== "export");
  const blocked = volumes.filter((volume) => volume.snapshots);
  const isKept = final.length < volumes.length;
  return withTypedNames(volumes, {
    title: `Delete ${counted(volumes)}`,
    text: [
      `This deletes ${counted(volumes)}, ${contentOf(volumes)}.`,
      isKept && `A deleted volume stays in the trash for ${duration(kept)}, unless its space is needed.`,
      final.length && `It cannot be undone${isKept ? ` for ${namesOf(final)}` : ""}.`,
      blocked.length && `The snapshots of ${namesOf(blocked)} must be deleted first.`,
    ],
    async run(_, progress) {
      await changeEach(volumes, progress, ({ name }) => send("DELETE", volumePath(name)));
      return outcome(volumes, "deleted");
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

const isAttached = (volume) => Boolean(volume.attachment && !volume.attachment.repair);
// The initiators are the volume's user: it can be neither attached nor deleted, and a target attaches it again.
const isFree = (volume) => !volume.iscsi?.initiators.length;
const isWritable = (volume) => !volume.read_only;
const isUnclaimed = (volume) => volume.attachment.home && guest(reportOf(volume)) === "none";
const needsTakeover = (volume) => isFree(volume) && isAttached(volume) && (isStranded(volume) || isUnclaimed(volume));
const isDeletable = (volume) => isWritable(volume) && isFree(volume) && !isAttached(volume) && !volume.protected;

// Actions for one volume or several: `ask` takes those to which the action `applies`.
const BATCH_ACTIONS = [
  { label: "Take over", applies: needsTakeover, ask: askTakeOver },
  { label: "Attach", applies: (volume) => isFree(volume) && !isAttached(volume), ask: askAttach },
  { label: "Detach", applies: (volume) => isFree(volume) && isAttached(volume), ask: askDetach },
  { label: "Take snapshot", applies: isWritable, ask: askSnapshot },
  { label: "Set copies", applies: isWritable, ask: askCopies },
  { label: "Set limits", applies: (volume) => isWritable(volume) && isClusterAdmin(), ask: askLimits },
  { label: "Delete", applies: isDeletable, ask: askDeleteVolumes },
];

function volumeActions(volume, snapshots) {
  if (!volume || volume.image) return [];
  // A confirmation describes the volume as it is now, not as the page last saw it.
  const action = (label, ask) => ({ label, ask: () => get(volumePath(volume.name)).then(ask) });
  const ofBatch = ({ label, applies, ask }) =>
    action(label, (now) => (applies(now) ? ask([now]) : Promise.reject(new Error("the volume has just changed"))));
  const actions = BATCH_ACTIONS.filter(({ applies }) => applies(volume)).map(ofBatch);
  if (volume.read_only) return actions;
  const done = snapshots.filter((snapshot) => snapshot.state === "done").reverse();
  const removal = isDeletable(volume) && actions.pop();
  return [
    ...actions,
    action("Resize", askResize),
    done.length && { label: "Clone", ask: () => askClone(done) },
    done.length && isFree(volume) && !volume.protected && action("Roll back", (now) => askRollback(now, done)),
    removal,
  ];
}

function snapshotActions(snapshot) {
  if (!snapshot || snapshot.state === "deleting") return [];
  const isDone = snapshot.state === "done";
  if (snapshot.image) return [isDone && { label: "Create volume", ask: () => askClone([snapshot]) }];
  const rollBack = async () => askRollback(await get(volumePath(snapshot.volume)), [snapshot]);
  return [
    isDone && { label: "Clone", ask: () => askClone([snapshot]) },
    isDone && { label: "Roll back", ask: rollBack },
    !snapshot.protected && { label: "Delete", ask: () => askDeleteSnapshot(snapshot) },
  ];
}

// `stranded`: the volumes that are attached to it while it is down.
function nodeActions(node, stranded) {
  if (!node) return [];
  const setDraining = (drain) => send("POST", `/v1/nodes/${node.id}/state`, { drain });
  const takeover = batchAction(BATCH_ACTIONS.find(({ ask }) => ask === askTakeOver), stranded);
  const drain = drainAction(`node ${node.name}`, node.draining, { nodes: [node.name] }, setDraining);
  return [takeover, !node.removed && drain];
}

function diskActions(disk) {
  if (!disk || disk.state === "dead") return [];
  const setDraining = (on) => send("POST", `/v1/disks/${disk.id}/state`, { state: on ? "draining" : "in-service" });
  const what = `disk ${disk.id} of ${nodeOf(disk.node)}`;
  return [drainAction(what, disk.state === "draining", { disks: [disk.id] }, setDraining)];
}
