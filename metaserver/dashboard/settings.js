// The copies and I/O limits of volumes.

function askCopies(volumes) {
  const least = Math.max(...volumes.map((volume) => volume.min_copies));
  const present = [...new Set(volumes.map((volume) => volume.copies))].sort();
  const most = present.at(-1);
  const choices = COPIES.filter((n) => n >= least).map((n) => [n, n < most ? `${n} (less redundancy)` : n]);
  const single = volumes.filter((volume) => volume.min_copies === 1 && volume.copies > 1);
  const salvage = "A volume whose writes need only one copy opens only while all are reachable, and needs a salvage";
  return {
    title: `Set the copies of ${counted(volumes)}`,
    text: [
      `Copies now: ${present.join(" or ")}. They are added or deleted in the background; ` +
        "with fewer, the data survives fewer failures.",
      least > 2 && `Writes need ${least}. With no more than that, they wait whenever a copy is unreachable.`,
      single.length && el("strong", `${salvage} if one is lost: ${namesOf(single)}.`),
    ],
    fields: [choiceField("copies", "Copies", choices, most)],
    async run(values, progress) {
      const copies = Number(values.copies);
      await changeEach(volumes, progress, ({ name }) => send("PATCH", volumePath(name), { copies }));
      return outcome(volumes, `set to ${plural(copies, "copy", "copies")}`);
    },
  };
}

const RATE_FIELDS = [
  ["iops", "IOPS"], ["read_iops", "Read IOPS"], ["write_iops", "Write IOPS"],
  ["bandwidth", "Bytes/s"], ["read_bandwidth", "Read bytes/s"], ["write_bandwidth", "Write bytes/s"],
];
const isBandwidth = (name) => name.endsWith("bandwidth");

function limitFields({ limits = {}, burst, weight }) {
  const rate = ([name, label]) =>
    optionalField(name, label, null, limits[name] && isBandwidth(name) ? exactSize(limits[name]) : limits[name]);
  return el("div.fields", RATE_FIELDS.map(rate), [
    optionalField("percent", "Burst, % of limit", null, burst?.percent),
    optionalField("seconds", "Burst, seconds", null, burst?.seconds),
    optionalField("weight", "Weight", null, weight),
  ]);
}

function parsePolicy(values) {
  const rate = ([name]) => [name, parseOptional(isBandwidth(name) ? parseSize : parseCount, values[name])];
  const [percent, seconds, weight] = ["percent", "seconds", "weight"].map((n) => parseOptional(parseCount, values[n]));
  if ((percent === undefined) !== (seconds === undefined)) throw new Error("a burst needs both percent and seconds");
  const burst = percent === undefined ? undefined : { percent, seconds };
  return { limits: Object.fromEntries(RATE_FIELDS.map(rate)), burst, weight };
}

// The API shows only the effective limits. They are a volume's own, and fill the fields, unless it has a type.
function askLimits(volumes) {
  const { qos } = volumes.length === 1 ? volumes[0] : {};
  const type = qos?.volume_type;
  return {
    title: `Set the I/O limits of ${counted(volumes)}`,
    text: [
      "These replace all of a volume's own limits at once, including any per GiB. An empty field sets no limit. " +
        "Bytes need a unit, as in 200M.",
      type && `Those of type ${type} hold in addition. In effect now: ${limitsFact(qos.limits) || "no limits"}.`,
    ],
    fields: [limitFields((!type && qos) || {})],
    async run(values, progress) {
      const policy = parsePolicy(values);
      const changed = await changeEach(volumes, progress, ({ name }) => send("PUT", `${volumePath(name)}/qos`, policy));
      if (changed.length > 1) return `The limits of ${counted(volumes)} are replaced.`;
      return `Volume ${volumes[0].name} now has ${limitsFact(changed[0].qos?.limits) || "no limits"}.`;
    },
  };
}
