// What is asked of the API.

const PATIENCE_MS = 8000;
const MAX_ITEMS = 1000;
const MAX_PAGES = 20;
const CHANGE_PATIENCE_MS = 30000;
const TOKEN_KEY = "levee-token";

// The token stays in this tab. It is no cookie, so other sites cannot make the browser send it.
const savedToken = () => sessionStorage.getItem(TOKEN_KEY);

async function request(method, path, { body, token = savedToken(), patience = PATIENCE_MS } = {}) {
  const headers = {};
  if (token) headers.Authorization = `Bearer ${token}`;
  if (method !== "GET") headers["Content-Type"] = "application/json";
  const signal = AbortSignal.timeout(patience);
  const url = new URL(path, location.origin);
  // `/?project=NAME` chooses among the projects of an OIDC token.
  const project = new URLSearchParams(location.search).get("project");
  if (project) url.searchParams.set("project", project);
  const response = await fetch(url, { method, headers, body: JSON.stringify(body), signal, cache: "no-store" });
  const answer = response.status === 204 ? null : await response.json();
  if (!response.ok)
    throw Object.assign(new Error(answer.detail || `status ${response.status}`), { status: response.status });
  return answer;
}

const get = (path) => request("GET", path);

// Asks for a change.
const send = (method, path, body) =>
  request(method, path, { body, patience: CHANGE_PATIENCE_MS }).catch((error) => {
    if (error.status) throw error;
    throw new Error("the meta server did not answer, but may have made the change: check before you try again");
  });

// Null: there is no such thing.
const find = (path) => get(path).catch((error) => (error.status === 404 ? null : Promise.reject(error)));

const onePage = (path, after = "") =>
  get(`${path}${path.includes("?") ? "&" : "?"}limit=${MAX_ITEMS}${after && `&after=${encodeURIComponent(after)}`}`);

// `isComplete` is false if the list has more than MAX_PAGES pages.
async function scan(path) {
  const items = [];
  let next = "";
  for (let i = 0; i < MAX_PAGES && next !== undefined; i += 1) {
    const answer = await onePage(path, next);
    items.push(...answer.items);
    next = answer.next ?? undefined;
  }
  return { items, isComplete: next === undefined };
}

const all = async (path) => (await scan(path)).items;
const volumePath = (name) => `/v1/volumes/${encodeURIComponent(name)}`;
const schedulePath = (name) => `/v1/schedules/${encodeURIComponent(name)}`;

const log = { events: [], next: 0 };

// The newest events, the newest first. Those that are known are not asked for again.
async function newestEvents() {
  const { next } = log;
  const answer = await get(`/v1/events?limit=${MAX_ITEMS}${next ? `&after=${next}` : ""}`);
  if (log.next !== next) return log.events;
  // Another cluster may answer at the same address.
  if (answer.newest < log.next) Object.assign(log, { events: [], next: 0 });
  else
    Object.assign(log, { events: [...answer.items.reverse(), ...log.events].slice(0, MAX_ITEMS), next: answer.next });
  return log.events;
}
