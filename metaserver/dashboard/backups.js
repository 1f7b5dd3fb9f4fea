// Schedules, and the last backup of each volume.

const momentOr = (none) => (time) => (time ? moment(time) : none);
const keptText = (keep) => Object.entries(keep).filter(([, n]) => n).map(([rule, n]) => `${n} ${rule}`).join(", ");

// The state in a word, and the reasons if it is a warning.
function scheduleState(schedule) {
  const { name, backup, last_run_at: lastRun, backed_up_at: backedUp } = schedule;
  const conditions = known.conditions.filter(({ kind, subject }) => kind === "snapshot" && subject === name);
  if (conditions.length) {
    const word = { behind: "overdue", unfit: "misses volumes" }[conditions[0].word] ?? "failed";
    return { word, colour: "warn", why: conditions.map((condition) => stateOf(condition).why).join(" ") };
  }
  if (!lastRun) return { word: "has not run" };
  if (backup && backedUp !== lastRun) return { word: "backups are due" };
  return { word: backup ? "backed up" : "done", colour: "good" };
}

const scheduleTag = (word, schedule) => tag(word, scheduleState(schedule).colour);
const backedUpText = (time, { backup }) => momentOr(backup ? "never" : "snapshots only")(time);

const SCHEDULE_COLUMNS = [
  { head: "Schedule", css: ".name", by: (schedule) => schedule.name, show: scheduleLink },
  { head: "State", css: ".state", by: (schedule) => scheduleState(schedule).word, show: scheduleTag },
  { head: "Volumes", css: ".text.wide", by: (schedule) => schedule.volumes.join(", ") },
  { head: "At (UTC)", css: ".wide", by: (schedule) => schedule.at },
  { head: "Keeps", css: ".text.wide.extra", by: (schedule) => keptText(schedule.keep) },
  { head: "Next run", css: ".time.wide", by: (schedule) => schedule.next_run_at ?? "", show: momentOr("never") },
  { head: "Backed up", css: ".time.wide.extra", by: (one) => one.backed_up_at ?? "", show: backedUpText },
];

const LAST_BACKUP_COLUMNS = [
  { head: "Volume", css: ".name", by: (volume) => volume.name, show: volumeLink },
  { head: "Last backup", css: ".time", by: (volume) => volume.last_backup?.taken_at ?? "", show: momentOr("none") },
  { head: "Snapshot", css: ".text.wide", by: (volume) => volume.last_backup?.snapshot ?? "" },
];

const lastBackupFact = (last) => (last ? `snapshot ${last.snapshot}, taken ${moment(last.taken_at)}` : "none recorded");

function scheduleTable(route, schedules) {
  const empty = "No schedules. `levee schedule create NAME VOLUME --at @daily --keep-daily 7` creates one.";
  return table(route, "Schedules", SCHEDULE_COLUMNS, schedules, { why: (one) => scheduleState(one).why, empty });
}

const backupsPage = {
  title: () => "Schedules and backups",
  async load(route) {
    const after = route.query.get("after") ?? "";
    const [schedules, volumes] = await Promise.all([get("/v1/schedules"), onePage("/v1/volumes", after)]);
    return { schedules: schedules.items, volumes };
  },
  actions: () => [{ label: "Create schedule", ask: askCreateSchedule }],
  show: ({ schedules, volumes }, route) => [
    section("Schedules", scheduleTable(route, schedules)),
    section("Last backups", table(route, "Last backups", LAST_BACKUP_COLUMNS, volumes.items, { empty: NO_VOLUMES })),
    paging(route, "volume", volumes.items, volumes.next),
  ],
};
