// Tables that are sorted and filtered by the address: `?sort=size`, `?sort=-size`, `?state=down`.

function withQuery(route, changes) {
  const query = new URLSearchParams(route.query);
  for (const [name, value] of Object.entries(changes)) value === null ? query.delete(name) : query.set(name, value);
  return `${route.path}${query.size ? `?${query}` : ""}`;
}

const change = (route, text, changes) => set(el("a", text), { href: withQuery(route, changes) });
const keyOf = ({ head }) => head.toLowerCase().replaceAll(" ", "-");
const isFigure = ({ css = "" }) => css.split(".").includes("n");
// Columns that are `wide` have no place on a narrow screen, and `extra` ones none on a medium one.
const narrow = matchMedia("(max-width: 900px)");
const medium = matchMedia("(max-width: 1200px)");
const hasPlace = ({ css = "" }) =>
  !(narrow.matches && css.includes(".wide")) && !(medium.matches && css.includes(".extra"));

function compare(a = -1, b = -1) {
  return typeof a === "string" ? a.localeCompare(b, undefined, { numeric: true }) : a - b;
}

function sorted(route, items, columns) {
  const wanted = route.query.get("sort") ?? "";
  const column = wanted && columns.find((column) => wanted.replace(/^-/, "") === keyOf(column));
  const sign = wanted.startsWith("-") ? -1 : 1;
  return column ? [...items].sort((a, b) => sign * compare(column.by(a), column.by(b))) : items;
}

// Figures begin with the largest, names with the first; the second time it is the other way round.
function columnHead(route, column) {
  if (column.control) return el(`td${column.css}`, column.control);
  const key = keyOf(column);
  const [first, other] = isFigure(column) ? [`-${key}`, key] : [key, `-${key}`];
  const wanted = route.query.get("sort");
  const order = { [key]: "ascending", [`-${key}`]: "descending" }[wanted] ?? "none";
  const link = change(route, column.head, { sort: wanted === first ? other : first });
  return set(el(`th${column.css ?? ""}`, link), { scope: "col", "aria-sort": order });
}

// Columns: `by(item)` is the value, by which the table can be sorted; `show(value, item)` what the cell has of it.
// `why(item)`: a line below the row. `empty`: the text that replaces a table without rows.
function table(route, name, columns, items, { why = () => null, empty = "None." } = {}) {
  if (!items.length) return el("p.quiet", prose(empty));
  const visible = columns.filter(hasPlace);
  const cell = (item) => ({ css = "", by, show = (value) => value }) => el(`td${css}`, show(by(item), item));
  const rows = sorted(route, items, columns).flatMap((item) => {
    const reason = why(item);
    const row = el("tr", visible.map(cell(item)));
    return reason ? [row, el("tr.why", set(el("td", prose(reason)), { colspan: visible.length }))] : [row];
  });
  const heads = visible.map((column) => columnHead(route, column));
  return set(el("table", el("thead", el("tr", heads)), el("tbody", rows)), { "aria-label": name });
}

const orDash = (show) => (value) => (value === undefined ? "–" : show(value));
const perSecond = (bytes) => `${size(bytes)}/s`;

// What a thing does now.
const loadColumns = (loadOf) => [
  { head: "IOPS", css: ".n", by: (item) => loadOf(item) && requests(loadOf(item)), show: orDash(count) },
  { head: "Throughput", css: ".n.wide", by: (item) => loadOf(item) && bytes(loadOf(item)), show: orDash(perSecond) },
];

// Links that set one parameter of the address. `choices`: pairs of a text and a value, which is null for all.
function choiceLinks(route, name, choices) {
  const choice = ([text, value]) =>
    set(change(route, text, { [name]: value, before: null }), { "aria-current": value === route.query.get(name) });
  return set(el("nav.filters", choices.map(choice)), { "aria-label": `Filter by ${name}` });
}

// Links that show only what is in one state.
function filters(route, items) {
  const wanted = route.query.get("state");
  const counts = new Map(wanted ? [[wanted, 0]] : []);
  for (const word of items.flatMap((item) => wordsOf(item.status))) counts.set(word, (counts.get(word) ?? 0) + 1);
  const states = [...counts].sort().map(([word, n]) => [`${word} (${n})`, word]);
  return choiceLinks(route, "state", [[`all (${items.length})`, null], ...states]);
}

function filtered(route, items) {
  const wanted = route.query.get("state");
  return wanted ? items.filter((item) => wordsOf(item.status).includes(wanted)) : items;
}

// Filters a log by text and local date. main.js puts the submitted fields into the address.
function logFilter(route) {
  const field = (name, label, type) =>
    el("label", label, " ", set(el("input"), { name, type, value: route.query.get(name) ?? "", autocomplete: "off" }));
  const fields = [field("text", "Text", "search"), field("from", "From", "date"), field("to", "To", "date")];
  return set(el("form.filters", fields, el("button", "Filter")), { "aria-label": "Filter by text and date" });
}

// The entries within the dates whose `textOf(entry)` contains every word.
function filteredLog({ query }, entries, textOf) {
  const words = (query.get("text") ?? "").toLowerCase().split(" ").filter(Boolean);
  const [from, to] = [query.get("from"), query.get("to")];
  const isWithin = (day) => (!from || day >= from) && (!to || day <= to);
  const dated = from || to ? entries.filter(({ time }) => isWithin(moment(time).slice(0, 10))) : entries;
  return dated.filter((entry) => words.every((word) => textOf(entry).toLowerCase().includes(word)));
}

// Says what a page of a long list covers, and leads to the others.
function paging(route, what, items, next) {
  const after = route.query.get("after");
  if (!after && !next) return null;
  const text = `This page has ${plural(items.length, what)}. Sorting and filters cover only these.`;
  const first = after && change(route, "First page", { after: null });
  return el("p.pages", text, " ", first, " ", next && change(route, "Next page", { after: next }));
}
