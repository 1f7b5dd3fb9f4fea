// Projects and their quotas. For a project's token this is the first page.

function quotaColumn(head, resource, show, css) {
  const both = (used, { quotas }) => (resource in quotas ? `${show(used)} of ${show(quotas[resource])}` : show(used));
  return { head, css, by: ({ used }) => used[resource], show: both };
}

// This quota counts the volumes' limits, not their load.
const IOPS_QUOTA = quotaColumn("IOPS quota", "iops", count, ".wide");

const PROJECT_COLUMNS = [
  { head: "Project", css: ".name", by: ({ name }) => name },
  quotaColumn("Volumes", "volumes", count, ".wide"),
  quotaColumn("Snapshots", "snapshots", count, ".wide"),
  quotaColumn("Provisioned", "provisioned_bytes", size, ".text"),
  quotaColumn("Stored", "stored_bytes", size, ".wide"),
  { ...IOPS_QUOTA, show: (used, project) => ("iops" in project.quotas ? IOPS_QUOTA.show(used, project) : "none") },
];

// A project's token sees only its own volumes, and without the prefix.
function ownerOf(volume) {
  if (isConfined()) return known.session.project;
  return volume.includes(":") ? volume.split(":")[0] : "default";
}

function projectTable(route, projects, load) {
  const iops = ({ name }) => sum(load.volumes.map((one) => (ownerOf(one.volume) === name ? requests(one.load) : 0)));
  const columns = [...PROJECT_COLUMNS, { head: "IOPS now", css: ".n.wide", by: iops, show: count }];
  const reach = load.volumes.length < MAX_ITEMS ? null : `“IOPS now” counts the ${MAX_ITEMS} busiest volumes.`;
  return [table(route, "Projects", columns, projects), reach && el("p.quiet", reach)];
}

const projectsPage = {
  title: () => "Projects",
  load: (route) =>
    Promise.all([onePage("/v1/projects", route.query.get("after") ?? ""), get(`/v1/load?limit=${MAX_ITEMS}`)]),
  show: ([{ items, next }, load], route) => [
    isConfined() && healthSection(),
    section(null, projectTable(route, items, load)),
    paging(route, "project", items, next),
  ],
};
