// The state of nodes, disks and volumes. Only what the server holds against a thing colours it: so there always is a
// reason to show beside it.

const COLOURS = { info: "", warning: "warn", error: "bad" };

const tag = (text, colour) => el(colour ? `span.tag.${colour}` : "span.tag", text);
const conditionOf = (kind, subject) => known.conditions.find((c) => c.kind === kind && c.subject === String(subject));

// `said`: what the thing says of itself.
function stateOf(condition, said, isGood) {
  if (!condition) return { colour: isGood && !said ? "good" : "", why: said && sentence(said) };
  return { colour: COLOURS[condition.severity], why: [condition.text, ...condition.doing].map(sentence).join(" ") };
}

const nodeState = (node) => stateOf(conditionOf("node", node.name), node.detail, node.status === "up");

function diskState(disk) {
  const ofNode = disk.status.includes("unreachable") ? conditionOf("node", nodeOf(disk.node)) : null;
  return stateOf(conditionOf("disk", disk.id) ?? ofNode, disk.reason, disk.status === "in service");
}

const isStranded = (volume) => volume.status.startsWith("its node is down");
const INCOMPLETE_ANCESTOR = "The image or snapshot that it was cloned from has missing, damaged or unconfirmed copies.";

function volumeState(volume) {
  const { status, attachment } = volume;
  const report = attachment?.report;
  const ofNode = isStranded(volume) ? conditionOf("node", attachment.node_name) : null;
  const condition = conditionOf("volume", volume.name) ?? ofNode;
  const behind = report?.degraded[0]?.behind[0];
  const degraded = volume.redundancy?.degraded_chunks;
  const inherits = volume.redundancy?.ancestor_incomplete && !degraded && !COLOURS[condition?.severity];
  if (inherits) return { colour: "warn", why: INCOMPLETE_ANCESTOR };
  if (condition || !degraded) return stateOf(condition, report?.detail, status.startsWith("serving"));
  const cause = behind ? ` Disk ${behind.disk} of ${nodeOf(behind.node)}: ${behind.doing}.` : "";
  return { colour: "warn", why: `${plural(degraded, "chunk is", "chunks are")} degraded.${cause}` };
}

const stateTag = (thing, state) => tag(thing.status, state.colour);
const stateFact = (thing, state) => [stateTag(thing, state), " ", state.why && prose(state.why)];

// The words of a status by which a list can be filtered: "serving, 3 degraded" is both.
const wordsOf = (status) => status.replace(/ \(.*\)|\d+ |:.*/g, "").split(", ");
