// Cloning a snapshot or an image, and rolling back to a snapshot.

const sourceName = ({ volume, name, image }) => (image ? volume : `${volume}@${name}`);
const sourceText = (one) => `${sourceName(one)} (${size(one.size)}, ${moment(one.created_at)})`;

// A single source needs no choice.
function sourceFields(label, sources) {
  return sources.length > 1 ? [choiceField("source", label, sources.map((one, i) => [i, sourceText(one)]), 0)] : [];
}

function askClone(sources) {
  const kind = sources[0].image ? "image" : "snapshot";
  const what = sources.length > 1 ? `the chosen ${kind}` : `${kind} ${sourceText(sources[0])}`;
  return {
    title: sources[0].image ? "Create a volume from an image" : `Clone volume ${sources[0].volume}`,
    text: [`The new volume starts with the content of ${what}. No data is copied.`],
    fields: [
      ...sourceFields(sources[0].image ? "Image" : "Snapshot", sources),
      textField("name", "Name"),
      optionalField("size", "Size", `Such as 20G. Leave it empty for the size of the ${kind}.`),
      optionalField("count", "Count", "For several volumes, which are named NAME-1, NAME-2 and so on."),
    ],
    async run(values) {
      const source = sources[values.source ?? 0];
      const { first, last, count } = await send("POST", "/v1/clones", {
        from: { volume: source.volume, snapshot: source.name },
        name: values.name.trim(),
        size: parseOptional(parseSize, values.size),
        count: parseOptional(parseCount, values.count),
      });
      if (count === 1) return ["Volume ", volumeLink(first), " is created."];
      return ["Volumes ", volumeLink(first), " to ", volumeLink(last), " are created."];
    },
  };
}

const imageAction = () => ({
  label: "Create from image",
  async ask() {
    const images = (await all("/v1/images")).filter((image) => image.state === "done");
    if (!images.length) throw new Error(NO_IMAGES);
    return askClone(images);
  },
});

// `snapshots`: the newest first.
function askRollback(volume, snapshots) {
  const { name } = volume;
  const target = snapshots.length > 1 ? "the chosen snapshot" : `snapshot ${sourceText(snapshots[0])}`;
  const resizes = snapshots.some((snapshot) => snapshot.size !== volume.size);
  return withTypedName(name, {
    title: `Roll back volume ${name}`,
    text: [
      `Everything that was written to volume ${name} since ${target} is lost, unless a later snapshot has it.`,
      resizes && `The volume has ${size(volume.size)} now, and gets the size of the snapshot.`,
      isAttached(volume) && el("strong", `It is attached to ${nodeNameOf(volume)}, and must be detached first.`),
    ],
    fields: sourceFields("Snapshot", snapshots),
    async run({ source = 0 }) {
      const snapshot = snapshots[source];
      const now = await get(`${volumePath(name)}/snapshots/${encodeURIComponent(snapshot.name)}`);
      if (now.uuid !== snapshot.uuid) throw new Error("nothing was changed: another snapshot has this name now");
      await send("POST", `${volumePath(name)}/rollback`, { snapshot: snapshot.name });
      return `Volume ${name} is rolled back to ${snapshot.name}.`;
    },
  });
}
