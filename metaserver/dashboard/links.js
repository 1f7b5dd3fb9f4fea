// Everything that has a name has a page.

// What every page needs to know of the cluster; main.js keeps it up to date.
const known = { conditions: [], nodes: [], session: null };

const address = (...parts) => `#/${parts.map(encodeURIComponent).join("/")}`;
// A project's token has no pages about the cluster itself.
const isConfined = () => Boolean(known.session?.project);
const isClosed = (kind) => isConfined() && ["nodes", "disks", "replication"].includes(kind);
const link = (text, ...parts) => (isClosed(parts[0]) ? text : set(el("a", text), { href: address(...parts) }));
const volumeLink = (name) => link(name, "volumes", name);
const nodeLink = (name) => link(name, "nodes", name);
const diskLink = (id) => link(`disk ${id}`, "disks", id);
const snapshotLink = (name) => link(name, "snapshots", name);
const scheduleLink = (name) => link(name, "backups", name);
const nodeOf = (id) => known.nodes.find((node) => node.id === id)?.name ?? `node ${id}`;

// Begins the subject of a replication group's events and conditions.
const GROUP_SUBJECT = "replication/";

// What an event or a condition is about.
function subjectLink({ kind, subject }) {
  if (kind === "volume") return volumeLink(subject);
  if (kind === "snapshot" && subject.includes("@")) return snapshotLink(subject);
  if (kind === "snapshot") return scheduleLink(subject);
  if (kind === "cluster" && subject.startsWith(GROUP_SUBJECT)) return link(subject, "replication");
  if (kind === "disk" && subject !== "all") return diskLink(subject);
  if (known.nodes.some((node) => node.name === subject)) return nodeLink(subject);
  if (kind === "member") return `meta server ${subject}`;
  if (kind === "capacity" && subject === "trash") return link("trash", "trash");
  if (kind === "repair" || kind === "capacity") return `${kind}:`;
  return subject === "cluster" ? kind : subject;
}

// A line of the server, with links to the nodes, disks and snapshots that it names, and to the volume that it is about.
function prose(text, about) {
  return text.split(/(`[^`]+`|\b[Dd]isk \d+\b|[\w.:@/-]*\w)/).map((part) => {
    if (part.startsWith("`")) return el("code", part.slice(1, -1));
    if (/^[Dd]isk /.test(part)) return link(part, "disks", part.slice(5));
    if (about?.kind === "volume" && part === about.subject) return volumeLink(part);
    if (/^[^/]+@[^/]+$/.test(part)) return snapshotLink(part);
    return known.nodes.some((node) => node.name === part) ? nodeLink(part) : part;
  });
}
