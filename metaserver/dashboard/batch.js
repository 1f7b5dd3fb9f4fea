// Selecting several volumes, and changing them one after the other.

const MAX_NAMES = 40;
const MAX_REFUSALS = 10;

// Ids, so that a new volume with the name of a deleted one is not selected.
const selection = new Set();

function checkbox(id, label, volumes) {
  const chosen = volumes.filter((volume) => selection.has(volume.id)).length;
  const value = volumes.map((volume) => volume.id).join();
  const box = set(el("input"), { type: "checkbox", id: `select-${id}`, value, "aria-label": label });
  return Object.assign(box, { checked: chosen === volumes.length, indeterminate: chosen % volumes.length > 0 });
}

function select({ value, checked }) {
  for (const id of value.split(",").map(Number)) checked ? selection.add(id) : selection.delete(id);
}

function selectionColumns(volumes) {
  if (!mayOperate()) return [];
  const show = (id, volume) => checkbox(id, `Select ${volume.name}`, [volume]);
  return [{ head: "", css: ".select", control: checkbox("all", "Select all", volumes), by: ({ id }) => id, show }];
}

// Null if none of `volumes` is selected. Those that a filter hides are never changed.
function selectionActions(volumes) {
  const selected = volumes.filter((volume) => selection.has(volume.id));
  return selected.length ? BATCH_ACTIONS.map((action) => batchAction(action, selected)) : null;
}

function batchAction({ label, applies, ask }, volumes) {
  const [meant, others] = [volumes.filter(applies), volumes.filter((volume) => !applies(volume))];
  if (!meant.length) return null;
  return {
    label: `${label} (${meant.length})`,
    async ask() {
      const question = await ask(meant);
      const skipped = others.length && `Left out, because this does not apply: ${namesOf(others)}.`;
      return { ...question, text: [meant.length > 1 && el("b", namesOf(meant)), ...question.text, skipped] };
    },
  };
}

function namesOf(volumes) {
  const names = volumes.slice(0, MAX_NAMES).map((volume) => volume.name).join(", ");
  return volumes.length > MAX_NAMES ? `${names} and ${volumes.length - MAX_NAMES} more` : names;
}

const counted = (volumes) => (volumes.length > 1 ? `${volumes.length} volumes` : `volume ${volumes[0].name}`);
const outcome = (volumes, state) => sentence(`${counted(volumes)} ${volumes.length > 1 ? "are" : "is"} ${state}`);
const withTypedNames = (volumes, question) =>
  withTypedName(volumes.length > 1 ? counted(volumes) : volumes[0].name, question);

const conflict = (message) => Object.assign(new Error(message), { status: 409 });

// The API goes by names, and a dialog may have been open for long.
async function currentState({ id, name }) {
  const now = await get(volumePath(name));
  if (now.id !== id) throw conflict(`another volume has the name '${name}' now, and was not changed`);
  return now;
}

function batchError(total, changed, refusals) {
  const untried = total - changed - refusals.length;
  const line = ({ name, message }) => (message.includes(`'${name}'`) ? message : `volume '${name}': ${message}`);
  const details = [
    ...refusals.slice(0, MAX_REFUSALS).map(line),
    refusals.length > MAX_REFUSALS && `${refusals.length - MAX_REFUSALS} more failed`,
    untried && `${plural(untried, "volume was", "volumes were")} not tried`,
  ];
  const error = new Error(`${changed} of ${total} volumes ${changed === 1 ? "was" : "were"} changed`);
  return Object.assign(error, { details: details.filter(Boolean), isPartial: changed > 0 });
}

// Calls `change(volume, now)` with each volume as the dialog described it and as it is, and returns the responses.
// A refusal of one volume does not stop the others; a lack of rights or of a response does.
async function changeEach(volumes, progress, change) {
  const [responses, refusals] = [[], []];
  for (const [i, volume] of volumes.entries()) {
    if (volumes.length > 1) progress(`Volume ${i + 1} of ${volumes.length}: ${volume.name}`);
    try {
      responses.push(await change(volume, await currentState(volume)));
    } catch (error) {
      if (volumes.length === 1 || error.status === 401) throw error;
      refusals.push({ name: volume.name, message: error.message });
      if ([undefined, 403, 503].includes(error.status)) break;
    }
  }
  if (refusals.length) throw batchError(volumes.length, responses.length, refusals);
  return responses;
}
