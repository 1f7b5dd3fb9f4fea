// One schedule, and creating, running and deleting schedules.

const KEEP_RULES = ["last", "hourly", "daily", "weekly"];
const FREEZE_CHOICES = [["", "Keep running"], ["yes", "Freeze their file systems"]];
const BACKUP_CHOICES = [["", "Snapshots only"], ["yes", "Snapshots and backups"]];

const askCreateSchedule = () => ({
  title: "Create a schedule",
  text: ["Each run takes snapshots, and deletes those of the schedule that no rule keeps."],
  fields: [
    textField("name", "Name"),
    textField("volumes", "Volumes", "Names, separated by commas. db-* also covers volumes that are created later."),
    textField("at", "At (UTC)", "0 3 * * * as in cron, or @hourly, @daily, @weekly or @monthly.", { value: "@daily" }),
    el("div.fields.four", KEEP_RULES.map((rule) => optionalField(rule, `Keep ${rule}`, null, { daily: 7 }[rule]))),
    choiceField("backup", "Takes", BACKUP_CHOICES, "", prose("`levee backup run --scheduled` makes the backups.")),
    choiceField("freeze", "Guests", FREEZE_CHOICES, "", prose("Freezing needs `levee-freeze.timer` on their hosts.")),
  ],
  async run(values) {
    const { name } = await send("POST", "/v1/schedules", {
      name: values.name.trim(),
      volumes: values.volumes.split(/[\s,]+/).filter(Boolean),
      at: values.at.trim(),
      keep: Object.fromEntries(KEEP_RULES.map((rule) => [rule, parseOptional(parseCount, values[rule])])),
      backup: Boolean(values.backup),
      ...(values.freeze ? { freeze: true } : {}),
    });
    return ["Schedule ", scheduleLink(name), " is created."];
  },
});

const askRunSchedule = ({ name, volumes, keep }) => ({
  title: `Run schedule ${name} now`,
  text: [
    `This takes snapshots of ${volumes.join(", ")}.`,
    `The schedule's older snapshots are deleted, unless its rules keep them: ${keptText(keep)}.`,
  ],
  async run() {
    const { problem } = await send("POST", `${schedulePath(name)}/run`);
    if (problem) throw Object.assign(new Error(`schedule ${name} has a problem: ${problem}`), { isPartial: true });
    return `Schedule ${name} has run.`;
  },
});

const askDeleteSchedule = ({ name, volumes, backup }) => ({
  title: `Delete schedule ${name}`,
  isRisky: true,
  text: [
    `It takes no more snapshots${backup ? " or backups" : ""} of ${volumes.join(", ")}.`,
    "Its snapshots are kept, and no longer expire.",
  ],
  async run() {
    await send("DELETE", schedulePath(name));
    return `Schedule ${name} is deleted.`;
  },
});

function scheduleFacts(schedule) {
  const state = scheduleState(schedule);
  return facts([
    ["State", stateFact({ status: state.word }, state)],
    ["Volumes", commaSeparated(schedule.volumes.map((name) => (name.endsWith("*") ? name : volumeLink(name))))],
    ["At (UTC)", schedule.at],
    ["Guests", schedule.freeze ? "their file systems are frozen" : null],
    ["Keeps", keptText(schedule.keep)],
    ["Last run", momentOr("never")(schedule.last_run_at)],
    ["Next run", momentOr("never")(schedule.next_run_at)],
    ["Backed up", backedUpText(schedule.backed_up_at, schedule)],
  ]);
}

const schedulePage = {
  title: ({ name }) => `Schedule ${name}`,
  load: ({ name }) => Promise.all([find(schedulePath(name)), newestEvents()]),
  actions: ([schedule]) => [
    schedule && { label: "Run now", ask: () => askRunSchedule(schedule) },
    schedule && { label: "Delete", ask: () => askDeleteSchedule(schedule) },
  ],
  show: ([schedule, events], { name }) => [
    schedule ? section(null, scheduleFacts(schedule)) : missing("schedule", name),
    eventsOf(events, ({ kind, subject }) => kind === "snapshot" && subject === name),
  ],
};
