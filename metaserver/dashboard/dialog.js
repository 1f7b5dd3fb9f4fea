// The dialog in which an action is filled in and confirmed.
//
// An action has a `label`, and `ask()`, which returns the dialog: `title`, `text` (paragraphs), `fields`, and
// `run(values, progress)`, which makes the change and returns what to report. `isRisky` marks one that can lose
// something. An error of `run` may have `details` (lines), and `isPartial` if a part of the change was made.

function labelled(label, control, hint) {
  const id = `field-${control.name}`;
  set(control, hint ? { id, "aria-describedby": `${id}-hint` } : { id });
  const below = hint && set(el("small.quiet", hint), { id: `${id}-hint` });
  return el("p.field", set(el("label", label), { for: id }), control, below);
}

function textField(name, label, hint, { value = "", required = true } = {}) {
  const attributes = { name, value, autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  return labelled(label, Object.assign(set(el("input"), attributes), { required }), hint);
}

const optionalField = (name, label, hint, value) => textField(name, label, hint, { value, required: false });

// `choices`: pairs of a value and its text.
function choiceField(name, label, choices, chosen, hint) {
  const options = choices.map(([value, text]) => new Option(text, value, false, value === chosen));
  return labelled(label, set(el("select", options), { name }), hint);
}

// Data is lost only after its name was typed.
const withTypedName = (name, question) => ({
  ...question,
  isRisky: true,
  fields: [...(question.fields ?? []), textField("typed", `Type “${name}” to confirm`)],
  run(values, progress) {
    if (values.typed.trim() !== name) throw new Error(`nothing was changed: type “${name}” to confirm`);
    return question.run(values, progress);
  },
});

const notify = (text, colour) => fill(byId("notice"), [text ? el(`p.tag.${colour}`, text) : null]);

// The dialog may have been closed while the request was under way.
function showFailure(error, place) {
  if (error.status === 401) return askForLogin(error);
  const text = [error.message, ...(error.details ?? [])].map((line) => el("span.line", prose(sentence(line))));
  return place?.checkVisibility() ? fill(place, text) : notify(text, "bad");
}

function dialogForm(label, { title, text = [], fields = [], isRisky, run }, refresh) {
  const failure = set(el("p.failure"), { role: "alert" });
  const status = set(el("p.quiet"), { role: "status" });
  const cancel = set(el("button", "Cancel"), { type: "button" });
  const confirm = el(isRisky ? "button.danger" : "button.primary", label);
  const heading = set(el("h2", title), { id: "dialog-title" });
  const description = set(el("div", text.filter(Boolean).map((line) => el("p", line))), { id: "dialog-text" });
  // Cancel comes first, so that it has the focus where there is no field.
  const form = el("form", heading, description, fields, failure, status, el("div.buttons", cancel, confirm));
  cancel.addEventListener("click", () => byId("dialog").close());
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    // A button that is really disabled would lose the focus.
    if (confirm.ariaDisabled) return;
    [confirm.ariaDisabled, cancel.textContent, failure.textContent] = ["true", "Close", ""];
    try {
      const result = await run(Object.fromEntries(new FormData(form)), (text) => fill(status, [text]));
      if (form.isConnected) byId("dialog").close();
      notify(result, "good");
      await refresh();
      if (document.activeElement === document.body) byId("title").focus();
    } catch (error) {
      [confirm.ariaDisabled, cancel.textContent, status.textContent] = [null, "Cancel", ""];
      // The dialog describes volumes that have changed since, so it must not be confirmed again.
      if (error.isPartial && form.isConnected) byId("dialog").close();
      showFailure(error, failure);
    }
  });
  return form;
}

async function openDialog({ label, ask }, refresh) {
  const { hash } = location;
  notify(null);
  try {
    const question = await ask();
    if (byId("dialog").open || location.hash !== hash) return;
    byId("dialog").replaceChildren(dialogForm(label, question, refresh));
    byId("dialog").showModal();
  } catch (error) {
    showFailure(error);
  }
}

// Buttons outlive a refresh, and keep the focus; only their handlers are replaced.
function offer(actions, refresh) {
  const offered = mayOperate() ? actions.filter(Boolean) : [];
  fill(byId("actions"), offered.map(({ label }) => set(el("button", label), { "aria-haspopup": "dialog" })));
  offered.forEach((action, i) => (byId("actions").children[i].onclick = () => openDialog(action, refresh)));
}
