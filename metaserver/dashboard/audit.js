// The audit log. The API lists it from the oldest record and has no filter, so the page keeps a copy.

// As many as the meta servers keep.
const MAX_AUDIT_RECORDS = 55000;
const AUDIT_ROWS = 200;
const RESULT_COLOURS = { done: "good", failed: "warn", denied: "bad" };

// `records`: the oldest first. `reading`: the promise that overlapping refreshes share.
const audit = { records: [], reading: null };

async function readAudit() {
  // The newest known record is read again: after a recovery of the meta servers, the log may be another one.
  const newest = audit.records.at(-1);
  let page = await onePage("/v1/audit", newest ? String(newest.seq - 1) : "");
  if (newest && page.items.shift()?.request_id !== newest.request_id) {
    audit.records = [];
    page = await onePage("/v1/audit");
  }
  const append = () => (audit.records = audit.records.concat(page.items).slice(-MAX_AUDIT_RECORDS));
  const isLong = Boolean(page.next);
  append();
  for (let i = 0; page.next && i < MAX_AUDIT_RECORDS / MAX_ITEMS; i += 1) {
    if (location.hash.startsWith("#/audit")) notify(`Reading the audit log: ${audit.records.length} records…`, "good");
    page = await onePage("/v1/audit", page.next);
    append();
  }
  if (isLong && location.hash.startsWith("#/audit")) notify(null);
  return audit.records;
}

const resultTag = (result, { status }) => tag(status ? `${result} (${status})` : result, RESULT_COLOURS[result]);
const requestText = ({ method, path }) => `${method} ${path}`;
const requestCell = (text, { who, body }) => [
  narrow.matches ? el("b.line", who) : null,
  text,
  body ? el("span.line.quiet", body) : null,
];

const AUDIT_COLUMNS = [
  { head: "Time", css: ".time", by: (record) => record.time, show: moment },
  { head: "Who", css: ".who.wide", by: (record) => record.who },
  { head: "From", css: ".who.wide.extra", by: (record) => record.from },
  { head: "Request", css: ".text", by: requestText, show: requestCell },
  { head: "Result", css: ".result", by: (record) => record.result, show: resultTag },
];

function auditSection(route, records) {
  const [result, before] = [route.query.get("result"), Number(route.query.get("before")) || Infinity];
  const textOf = (record) => [record.who, record.from, requestText(record), record.body, record.request_id].join(" ");
  const matches = filteredLog(route, records.filter((record) => !result || record.result === result), textOf);
  const remaining = matches.filter((record) => record.seq < before);
  const rows = remaining.slice(-AUDIT_ROWS).reverse();
  const empty = records.length ? "No record matches." : "No records. Only a secured cluster keeps an audit log.";
  const newer = remaining.length < matches.length ? change(route, "Newest", { before: null }) : null;
  const older = rows.length < remaining.length ? change(route, "Older", { before: rows.at(-1).seq }) : null;
  return [
    section(null, table(route, "Audit log", AUDIT_COLUMNS, rows, { empty })),
    el("p.quiet", `${rows.length} of ${plural(matches.length, "matching record")}. `, newer, " ", older),
  ];
}

const auditPage = {
  title: () => "Audit log",
  load: () => isClusterAdmin() && (audit.reading ??= readAudit().finally(() => (audit.reading = null))),
  show(records, route) {
    if (!records) return [el("p.quiet", "Only an admin of the whole cluster may read the audit log.")];
    const results = choiceLinks(route, "result", [["all", null], ...Object.keys(RESULT_COLOURS).map((r) => [r, r])]);
    return [el("div.toolbar", results, logFilter(route)), ...auditSection(route, records)];
  },
};
