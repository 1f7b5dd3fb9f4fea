// Deleted volumes that can still be brought back.

const TRASH_COLUMNS = [
  { head: "Volume", css: ".name", by: (volume) => volume.name },
  { head: "Deleted", css: ".time", by: (volume) => volume.deleted_at, show: moment },
  { head: "Expires", css: ".time.wide", by: (volume) => volume.expires_at, show: moment },
  { head: "Size", css: ".n.wide", by: (volume) => volume.size, show: size },
];

const EMPTY_TRASH = "The trash is empty. `levee volume delete NAME` moves a volume here.";

function askUndelete(volumes) {
  const choices = volumes.map(({ id, name, deleted_at: at }) => [id, `${name}, deleted ${moment(at)}`]).reverse();
  return {
    title: "Undelete a volume",
    text: ["The volume comes back detached, under the name that it had."],
    fields: [choiceField("id", "Volume", choices, choices[0][0])],
    async run({ id }) {
      const { name } = await send("POST", "/v1/trash/undelete", { id: Number(id) });
      return ["Volume ", volumeLink(name), " is back."];
    },
  };
}

const trashPage = {
  title: () => "Trash",
  load: (route) => onePage("/v1/trash", route.query.get("after") ?? ""),
  actions: ({ items }) => [items.length && { label: "Undelete", ask: () => askUndelete(items) }],
  show: ({ items, next }, route) => [
    section(null, table(route, "Deleted volumes", TRASH_COLUMNS, items, { empty: EMPTY_TRASH })),
    paging(route, "volume", items, next),
  ],
};
