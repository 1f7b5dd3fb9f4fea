// Repair, drains and rebalancing: how far they are, and why they stand still.

// The last looks, about ten seconds: reports of gateways come in steps.
const looks = [];

// Bytes copied a second; undefined at the first look. The sum falls when volumes are closed.
function copyRate({ copied_bytes: bytes }) {
  looks.push({ bytes, at: performance.now() });
  if (looks.length > 6) looks.shift();
  const [first, last] = [looks[0], looks.at(-1)];
  return first === last ? undefined : Math.max(0, ((last.bytes - first.bytes) * 1000) / (last.at - first.at));
}

// What the server says about copies that are not made.
function standstill() {
  const held = known.conditions.filter((condition) => condition.kind === "repair" && condition.severity !== "info");
  const lines = held.flatMap(({ word, text, doing }) => (word === "degraded" ? doing : [text, ...doing]));
  return lines.length ? prose(lines.map(sentence).join(" ")) : null;
}

function redundancyFacts(redundancy) {
  const { healthy_chunks: whole, degraded_chunks: degraded, leaving_replicas: leaving } = redundancy;
  const rate = copyRate(redundancy);
  const share = bar(percentOf(whole, whole + degraded));
  const copying = rate === undefined ? "measuring" : rate ? perSecond(rate) : "nothing at the moment";
  const lacking = [share, ` of chunks have all copies, ${count(degraded)} are degraded`];
  return [
    ["Redundancy", degraded ? lacking : "all chunks have all copies"],
    ["Copying", rate || degraded || leaving ? copying : null],
    ["Reason", rate ? null : standstill()],
  ];
}

// Nodes that are drained, and disks that are drained or dead by themselves.
function drainFacts(disks) {
  const left = (its) => plural(sum(its.map((disk) => disk.replicas)), "copy", "copies");
  const nodes = known.nodes.filter((node) => node.draining);
  const alone = disks.filter((disk) => disk.state !== "in-service" && !nodes.some((node) => node.id === disk.node));
  const disksOf = (node) => disks.filter((disk) => disk.node === node.id);
  return [
    ...nodes.map((node) => [nodeLink(node.name), `${node.status}: ${left(disksOf(node))} left`]),
    ...alone.map((disk) => [diskLink(disk.id), `${disk.status}: ${left([disk])} left`]),
  ];
}

function rebalanceFact({ state, done, moves, skipped, last_skip: why, ended_at: ended }) {
  if (state === "none") return null;
  const last = skipped ? `; ${count(skipped)} skipped${why ? `, the last because ${why}` : ""}` : "";
  const moved = `${count(done)} of ${plural(moves, "copy", "copies")} moved${last}`;
  return state === "running" ? [bar(percentOf(done, moves)), `, ${moved}`] : `${state} ${moment(ended)}, ${moved}`;
}

function windowFact({ node, until, reason }) {
  return [node ? nodeLink(node) : "whole cluster", ` until ${moment(until)}${reason ? `: ${reason}` : ""}`];
}

function progressSection({ load, repair, disks, rebalance, maintenance }) {
  return section("Repair and rebalancing", facts([
    ...redundancyFacts(load.redundancy),
    ...drainFacts(disks),
    ["Rebalance", rebalanceFact(rebalance)],
    ...maintenance.items.map((window) => ["Maintenance", windowFact(window)]),
    ["Unreachable nodes", `re-replicated after ${duration(repair.after_s)}`],
    ["Copy rate limit", repair.rate ? perSecond(repair.rate) : "none"],
  ]));
}
