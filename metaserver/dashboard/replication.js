// Replication groups, as this site knows them. A project's token may not list them.

function groupState({ name, status, problem }) {
  return stateOf(conditionOf("cluster", `${GROUP_SUBJECT}${name}`), problem, status === "replicating");
}

const lagText = (ms) => duration(ms / 1000);
const memberLinks = (_, { volumes }) => commaSeparated(volumes.map(volumeLink));
const groupTag = (_, group) => stateTag(group, groupState(group));

const GROUP_COLUMNS = [
  { head: "Group", css: ".name", by: (group) => group.name },
  { head: "Role", css: ".text", by: (group) => group.role },
  { head: "State", css: ".state", by: (group) => group.status, show: groupTag },
  { head: "Lag", css: ".n", by: (group) => group.lag_ms ?? undefined, show: orDash(lagText) },
  { head: "Interval", css: ".n.wide", by: (group) => group.settings.interval_seconds, show: duration },
  { head: "Volumes", css: ".text.wide", by: (group) => group.volumes.join(", "), show: memberLinks },
  { head: "Other site", css: ".text.wide", by: (group) => group.peers.join(", ") },
];

const replicationFact = ({ group, role }) => [link(group, "replication"), `, ${role}`];

function groupTable(route, groups) {
  const empty = "No replication groups. `levee replication create GROUP VOLUME --peer HOST:PORT` creates one.";
  return table(route, "Replication groups", GROUP_COLUMNS, groups, { why: (group) => groupState(group).why, empty });
}

const replicationPage = {
  title: () => "Replication",
  load: (route) => onePage("/v1/replication-groups", route.query.get("after") ?? ""),
  show: ({ items, next }, route) => [
    section(null, groupTable(route, items)),
    paging(route, "group", items, next),
  ],
};
