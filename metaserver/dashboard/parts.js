// Parts of which pages are made.

const section = (title, ...children) => el("section", title && el("h2", title), children);

// Names and values; those without a value are left out.
function facts(pairs) {
  const given = pairs.filter(([, value]) => value !== null && value !== undefined && value !== "");
  return el("dl", given.map(([name, value]) => [el("dt", name), el("dd", value)]));
}

const labelsOf = (thing) => Object.entries(thing.labels ?? {}).map((label) => label.join("="));
const commaSeparated = (parts) => parts.map((part, i) => [i ? ", " : "", part]);
const labelLinks = (thing) => commaSeparated(labelsOf(thing).map((label) => link(label, "search", label)));

// What a user has set on a volume or a snapshot.
const labelFacts = (thing, labels = labelsOf(thing).join(", ")) => [
  ["Labels", thing.labels && labels],
  ["Protection", thing.protected && "cannot be deleted"],
];

function bar(percent) {
  const shape = { class: "bar", viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" };
  return [svg("svg", shape, svg("rect", { width: percent, height: 1 })), `${percent} %`];
}

const missing = (what, name) => el("p.quiet", `There is no ${what} ${name}, or it was deleted.`);
