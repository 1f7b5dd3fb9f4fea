// Shows the page that the address names, and asks the API again every two seconds while somebody looks.

const EVERY_MS = 2000;
const LISTS = {
  volumes: volumesPage, nodes: nodesPage, disks: disksPage,
  snapshots: snapshotsPage, images: imagesPage, trash: trashPage, events: eventsPage, projects: projectsPage,
  backups: backupsPage, replication: replicationPage, audit: auditPage,
};
const THINGS = {
  volumes: volumePage, nodes: nodePage, disks: diskPage, snapshots: snapshotPage, search: searchPage,
  backups: schedulePage,
};

// `path`: what is shown; `entry`: its place in the browser's history; `scrolled`: how far each of these was.
// `route` and `seen`: the arguments of the last `show`.
const shown = { path: null, entry: null, scrolled: new Map(), at: null, route: null, seen: null };

// `#/volumes/vm1?sort=name`
function routeOf(hash) {
  const [path, query] = (hash.startsWith("#/") ? hash : "#/").split("?");
  const [kind, name] = path.slice(2).split("/").map(decodeURIComponent);
  const named = kind && !isClosed(kind) && (name ? THINGS : LISTS)[kind];
  const page = named || (isConfined() ? projectsPage : overviewPage);
  return { path, kind, name, query: new URLSearchParams(query), page };
}

function show(route, seen) {
  Object.assign(shown, { route, seen });
  if (shown.path !== route.path) selection.clear();
  const title = route.page.title(route);
  const content = route.page.show(seen, route).filter(Boolean);
  byId("title").textContent = title;
  document.title = `${title} – Levee`;
  fill(byId("health"), [healthLink()]);
  offer(route.page.actions?.(seen, route) ?? [], round);
  for (const page of byId("pages").children) {
    page.hidden = isClosed(page.hash.slice(2)) || (page.hash === "#/audit" && !isClusterAdmin());
    const isIt = page.hash === `#/${route.kind}`;
    isIt ? page.setAttribute("aria-current", "page") : page.removeAttribute("aria-current");
  }
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  byId("cluster").textContent =
    `Cluster ${known.cluster.cluster}, meta server ${known.cluster.member}, times in ${zone}`;
  if (shown.path === route.path) return fill(byId("content"), content);
  byId("content").replaceChildren(...content);
  if (shown.path !== null) byId("title").focus({ preventScroll: true });
  scrollTo(0, shown.scrolled.get(shown.entry) ?? 0);
  shown.path = route.path;
}

async function round() {
  if (needsLogin()) return;
  const banner = byId("banner");
  const { hash } = location;
  try {
    if (!known.session) beginSession(await get("/v1/session"));
    const route = routeOf(hash);
    const [health, nodes, cluster, seen] = await Promise.all([
      get("/v1/health"),
      all("/v1/nodes"),
      get("/v1/cluster"),
      route.page.load(route),
    ]);
    // Somebody has gone on: another round shows that page.
    if (location.hash !== hash) return;
    nodes.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    Object.assign(known, { health, conditions: health.conditions, nodes, cluster });
    show(route, seen);
    shown.at = Date.now();
    byId("freshness").textContent = `Updated at ${clock(shown.at)}`;
    banner.hidden = true;
  } catch (error) {
    if (error.status === 401) return askForLogin(error);
    const age = shown.at ? ` This page shows the state of ${clock(shown.at)}.` : "";
    fill(banner, [sentence(await blindness(error)) + age]);
    fill(byId("health"), [tag("health unknown", "bad")]);
    banner.hidden = false;
  }
}

async function follow() {
  for (;;) {
    const began = performance.now();
    if (!document.hidden) await round();
    // A server that needs long is asked less.
    const pause = Math.max(EVERY_MS, 5 * (performance.now() - began));
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

// Each entry of the browser's history has a number, so that the way back leads to where one was.
function enter() {
  shown.entry = history.state ?? Date.now();
  history.replaceState(shown.entry, "");
}

addEventListener("hashchange", () => {
  shown.scrolled.set(shown.entry, scrollY);
  byId("dialog").close();
  notify(null);
  enter();
  round();
});
for (const width of [narrow, medium]) width.addEventListener("change", round);
byId("content").addEventListener("change", ({ target }) => {
  if (target.type !== "checkbox") return;
  select(target);
  show(shown.route, shown.seen);
});
byId("content").addEventListener("submit", (event) => {
  event.preventDefault();
  const fields = [...new FormData(event.target)].map(([name, value]) => [name, value.trim() || null]);
  location.hash = withQuery(shown.route, { ...Object.fromEntries(fields), before: null });
});
document.addEventListener("visibilitychange", () => document.hidden || round());
byId("skip").addEventListener("click", (event) => {
  event.preventDefault();
  byId("main").focus();
});
byId("search").addEventListener("submit", (event) => {
  event.preventDefault();
  const text = byId("search-text").value.trim();
  if (text) location.hash = address("search", text);
});
byId("login").addEventListener("submit", (event) => {
  event.preventDefault();
  logIn().then(round);
});
history.scrollRestoration = "manual";
enter();
follow();
