// Figures for people.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

function size(bytes) {
  if (bytes === null || bytes === undefined) return "unknown";
  let unit = 0;
  while (bytes >= 1024 && unit < UNITS.length - 1) {
    bytes /= 1024;
    unit += 1;
  }
  const isWhole = bytes >= 100 || unit === 0 || Number.isInteger(bytes);
  return `${isWhole ? Math.round(bytes) : bytes.toFixed(1)} ${UNITS[unit]}`;
}

// Bytes for `512M` or `1.5 TiB`, in powers of 1024. The unit is required: nobody means bytes.
function parseSize(text) {
  const [, number, unit] = /^(\d+(?:\.\d+)?) *([KMGTP])I?B?$/.exec(text.trim().toUpperCase()) ?? [];
  const bytes = Math.floor(number * 1024 ** UNITS.indexOf(`${unit}iB`));
  if (!Number.isSafeInteger(bytes)) throw new Error(`“${text}” is not a size: use a number with K, M, G or T`);
  return bytes;
}

// The inverse of `parseSize`, without rounding.
function exactSize(bytes) {
  const unit = [4, 3, 2].find((unit) => bytes % 1024 ** unit === 0) ?? 1;
  return `${bytes / 1024 ** unit}${UNITS[unit][0]}`;
}

function parseCount(text) {
  if (!/^\d{1,9}$/.test(text.trim())) throw new Error(`“${text}” is not a whole number of up to nine digits`);
  return Number(text);
}

// An empty field is left out of the request.
const parseOptional = (parse, text) => (text.trim() ? parse(text) : undefined);
const sum = (numbers) => numbers.reduce((total, n) => total + n, 0);

function count(n) {
  if (n < 10000) return String(n);
  return n < 1e7 ? `${Math.round(n / 1000)} k` : `${Math.round(n / 1e6)} M`;
}

// A latency in microseconds; 0: there were no requests.
function micros(us) {
  if (!us) return "–";
  if (us < 1000) return `${Math.round(us)} µs`;
  return us < 1e6 ? `${(us / 1000).toFixed(us < 10000 ? 1 : 0)} ms` : `${(us / 1e6).toFixed(1)} s`;
}

const UNITS_OF_TIME = [
  [86400, "d"],
  [3600, "h"],
  [60, "min"],
];

function duration(seconds) {
  const [length, unit] = UNITS_OF_TIME.find(([length]) => seconds >= 2 * length) ?? [1, "s"];
  return `${Math.round(seconds / length)} ${unit}`;
}

const percentOf = (part, whole) => (whole > 0 ? Math.floor((100 * part) / whole) : 0);
const twoDigits = (...numbers) => numbers.map((n) => String(n).padStart(2, "0"));

// Both in local time.
function clock(time) {
  const at = new Date(time);
  return twoDigits(at.getHours(), at.getMinutes(), at.getSeconds()).join(":");
}

function moment(time) {
  const at = new Date(time);
  return `${twoDigits(at.getFullYear(), at.getMonth() + 1, at.getDate()).join("-")} ${clock(time)}`;
}

const plural = (n, one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;
const sentence = (text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.!?]$/.test(text) ? "" : "."}`;
const requests = (load) => load.reads + load.writes;
const bytes = (load) => load.read_bytes + load.write_bytes;
