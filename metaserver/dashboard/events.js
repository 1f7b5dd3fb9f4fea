// What happened, the newest first.

function eventItem(event) {
  const time = set(el("time", moment(event.time)), { datetime: event.time });
  const severity = event.severity === "info" ? null : tag(event.severity, COLOURS[event.severity]);
  return el("li", time, el("span", severity, " ", el("b", subjectLink(event)), " ", prose(event.text)));
}

const eventList = (events) => (events.length ? el("ol.events", events.map(eventItem)) : el("p.quiet", "None."));

// Those of one thing, among the newest.
function eventsOf(events, isIts) {
  const oldest = events.length < MAX_ITEMS ? null : moment(events.at(-1).time);
  const reach = oldest && el("p.quiet", `Among the cluster's newest ${MAX_ITEMS} events, since ${oldest}.`);
  return section("Events", eventList(events.filter(isIts)), reach);
}

const eventsPage = {
  title: () => "Events",
  load: newestEvents,
  show(events, route) {
    const severe = route.query.get("severity") ? events.filter((event) => event.severity !== "info") : events;
    const choices = choiceLinks(route, "severity", [["all", null], ["warnings and errors", "warning"]]);
    return [
      el("div.toolbar", choices, logFilter(route)),
      section(null, eventList(filteredLog(route, severe, ({ kind, subject, text }) => `${kind} ${subject} ${text}`))),
      el("p.quiet", `From the newest ${MAX_ITEMS} events. `, el("code", "levee events"), " shows older ones."),
    ];
  },
};
