// Projects and their quotas. For a project's token this is the first page.

function quotaColumn(head, resource, show, css) {
  const both = (used, { quotas }) => (resource in quotas ? `${show(used)} of ${show(quotas[resource])}` : show(used));
  return { head, css, by: ({ used }) => used[resource], show: both };
}

const PROJECT_COLUMNS = [
  { head: "Project", css: ".name", by: ({ name }) => name },
  quotaColumn("Volumes", "volumes", count, ".wide"),
  quotaColumn("Snapshots", "snapshots", count, ".wide"),
  quotaColumn("Provisioned", "provisioned_bytes", size, ".text"),
  quotaColumn("Stored", "stored_bytes", size, ".wide"),
  quotaColumn("IOPS", "iops", count, ".wide"),
];

const projectsPage = {
  title: () => "Projects",
  load: (route) => onePage("/v1/projects", route.query.get("after") ?? ""),
  show: ({ items, next }, route) => [
    isConfined() && healthSection(),
    section(null, table(route, "Projects", PROJECT_COLUMNS, items)),
    paging(route, "project", items, next),
  ],
};
