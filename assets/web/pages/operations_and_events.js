// Operations and events: lists, the newest first, with the selected one beside them.
import { resultList } from "../components/batch_results.js";
import { cancelButton, isCancellable } from "../components/cancel_operation.js";
import { fact } from "../components/detail_panel.js";
import { h, shape } from "../components/dom.js";
import { emptyState } from "../components/empty_state.js";
import { isBatch, operationTitle, startOrder, subjectName } from "../components/frame/operations_drawer.js";
import { logSearch } from "../components/lists/log_search.js";
import { column, resourcePage } from "../components/lists/resource_page.js";
import { operationProgress, operationTransfer } from "../components/progress.js";
import { actorText, eventElement, eventText, stepText, translatedElement } from "../components/server_messages.js";
import { stateMark, statusKind, statusText } from "../components/status.js";
import { time } from "../components/time.js";
import { fetchAll } from "../http.js";
import { dateTime, duration, errorText, number, t, timeOfDay } from "../i18n.js";
import { seesCluster } from "../permissions.js";
import { to } from "../router.js";
import { rowsOf } from "../store.js";
import { verifyButton } from "./event_verification.js";
import { failButton } from "./operation_failure.js";

const MAX_STEPS = 100;
const operationState = (operation) => (operation.state === "running" ? "working" : operation.state);

function durationSeconds(operation) {
  const endTime = operation.finished_at ? Date.parse(operation.finished_at) : Date.now();
  return (endTime - Date.parse(operation.created_at)) / 1000;
}

// Why an operation failed, or what it is doing; empty when it is done.
const detailText = (operation) =>
  operation.problem ? errorText(operation.problem) : operation.state === "running" ? stepText(operation) : "";
const detailElement = (operation) =>
  operation.problem
    ? h("span", { class: "bad", title: errorText(operation.problem) }, errorText(operation.problem))
    : operation.state === "running"
      ? [operationProgress(operation), translatedElement(operation.step_said, operation.step)]
      : "";

const nodeCell = (operation) => (isBatch(operation) ? h("span", { class: "muted" }, t("batch.node")) : operation.node);

const exactTime = (text) => [dateTime(text), " · ", time(text)];

// Pages of the objects that operations and events are about, if they still exist.
const PAGES = {
  vm: ["vms", "machines"],
  firewall: ["vms", "machines", "firewall"],
  address: ["vms", "machines", "hardware", "network"],
  image: ["images", "images"],
  network: ["networks", "network"],
};

// The subject of an operation on a part of a VM is "VMID/part".
const objectId = (row) => row.subject_id.split("/")[0];

/** The object as a link, if it still exists. */
function subjectLink(subject, name) {
  const [kind, page, ...tab] = PAGES[subject.noun] ?? [];
  const row = kind && rowsOf(kind).get(objectId(subject));
  return row ? h("a", { class: "link", href: to(page, row.id, ...tab) }, row.name) : name;
}

/** The events of an operation's object while the operation ran: its steps. */
function stepsSection(operation) {
  const list = h("ul", { class: "log" }, h("li", {}, h("span", { class: "muted" }, t("loading"))));
  const element = h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h3", {}, t("sec.steps"))),
    list,
  );
  const filter = `subject_id=${objectId(operation)},at>=${operation.created_at}`;
  fetchAll("/v1/events", { filter, sort: "index", limit: String(MAX_STEPS) }).then(
    (events) => {
      const steps = events.filter((event) => !operation.finished_at || event.at <= operation.finished_at);
      const more = h("li", {}, h("span", { class: "muted" }, t("steps.first", { n: number(MAX_STEPS) })));
      if (steps.length) list.replaceChildren(...steps.map(eventLine), steps.length < MAX_STEPS ? "" : more);
      else element.hidden = true;
    },
    (problem) => list.replaceChildren(h("li", {}, h("p", { class: "err" }, problem.message))),
  );
  return element;
}

/** For a batch, instead of steps. */
function resultsSection(operation) {
  const results = resultList(t("batch.results"));
  results.follow(operation.id);
  return h(
    "section",
    { class: "section batch-results" },
    h("div", { class: "section-head" }, h("h3", {}, t("batch.results"))),
    results.element,
  );
}

const eventLine = (event) =>
  h(
    "li",
    {},
    h("time", { datetime: event.at }, timeOfDay(Date.parse(event.at))),
    h(
      "p",
      {},
      eventElement(event),
      h("span", { class: "by" }, ` · ${[actorText(event), event.why].filter(Boolean).join(", ")}`),
    ),
  );

// By row, as the panel is drawn again when other rows change.
const drawnSteps = new WeakMap();

function operationDetails(operation) {
  const detail = detailText(operation);
  const kind = statusKind(operationState(operation));
  // Results stop following their batch when they leave the page.
  if (isBatch(operation) && !drawnSteps.get(operation)?.isConnected)
    drawnSteps.set(operation, resultsSection(operation));
  if (!drawnSteps.has(operation)) drawnSteps.set(operation, stepsSection(operation));
  return [
    detail &&
      h(
        "div",
        { class: `status-note ${kind === "fault" ? kind : ""}` },
        shape(kind),
        h(
          "div",
          {},
          h("p", {}, h("b", {}, detail), operation.problem && ` ${t("problem.code", { code: operation.problem.code })}`),
          operation.state === "running" && [operationProgress(operation), operationTransfer(operation)],
        ),
      ),
    isRunning(operation) &&
      h("div", { class: "btns" }, isCancellable(operation) && cancelButton(operation), failButton(operation)),
    h(
      "dl",
      { class: "facts" },
      fact(t("fact.subject"), subjectLink(operation, subjectName(operation))),
      fact(t("col.node"), operation.node),
      fact(t("col.actor"), actorText(operation)),
      fact(t("col.started"), exactTime(operation.created_at)),
      fact(t("fact.ended"), operation.finished_at && exactTime(operation.finished_at)),
      fact(t("col.took"), operation.finished_at && duration(durationSeconds(operation))),
      fact(t("fact.id"), h("span", { class: "mono" }, operation.id)),
    ),
    drawnSteps.get(operation),
  ];
}

const eventDetails = (event) => [
  h(
    "dl",
    { class: "facts" },
    fact(t("fact.subject"), subjectLink(event, "")),
    fact(t("col.at"), exactTime(event.at)),
    fact(t("col.actor"), actorText(event), event.actor_address),
    fact(t("col.why"), event.why),
    fact(t("col.node"), event.node),
    fact(t("col.kind"), h("code", {}, event.kind)),
    fact(t("col.index"), number(event.index)),
  ),
];

const isRunning = (operation) => operation.state === "running";
const hasFailed = (operation) => operation.state === "failed";

const listOptions = (name) => ({
  wraps: true,
  empty: () => emptyState(t(`empty.${name}`), t(`empty.${name}.say`)),
});

/** Operations. */
export const operationsPage = (rest) =>
  resourcePage({
    name: "operations",
    kind: "operations",
    rest,
    list: {
      ...listOptions("operations"),
      sort: "started.down",
      log: logSearch("created_at", (operation) => !isRunning(operation)),
      text: (operation) =>
        [operationTitle(operation), operation.node, actorText(operation), detailText(operation)].join(" "),
      views: [
        { id: "all", label: t("view.all"), matches: () => true },
        { id: "running", label: t("view.active"), matches: isRunning, filter: "state=running", isInStore: true },
        { id: "failed", label: t("view.failed"), matches: hasFailed, filter: "state=failed" },
      ],
      columns: [
        column("state", "col.state", (operation) => stateMark(operationState(operation)), {
          class: "k-state",
          value: (operation) => statusText(operationState(operation)),
        }),
        column("what", "col.what", operationTitle, { class: "name k-name", head: true, value: operationTitle }),
        column("say", "col.say", detailElement, { class: "k-a wide prose", value: detailText }),
        column("node", "col.node", nodeCell, { class: "p3" }),
        column("actor", "col.actor", actorText, { class: "p2" }),
        column("took", "col.took", (operation) => duration(durationSeconds(operation)), {
          class: "num p2",
          value: durationSeconds,
        }),
        column("started", "col.started", (operation) => time(operation.created_at), {
          class: "num k-b",
          value: startOrder,
        }),
      ],
    },
    detail: {
      alsoWatch: ["vms", "images", "networks"],
      name: operationTitle,
      state: operationState,
      body: operationDetails,
    },
  });

/** Events. */
export const eventsPage = (rest) =>
  resourcePage({
    name: "events",
    kind: "events",
    rest,
    list: {
      ...listOptions("events"),
      sort: "at.down",
      tools: seesCluster() ? [verifyButton()] : [],
      log: logSearch("at"),
      text: (event) => `${eventText(event)} ${event.kind} ${actorText(event)} ${event.node} ${event.why}`,
      columns: [
        column("at", "col.at", (event) => time(event.at), { class: "k-state", value: (event) => event.index }),
        column("text", "col.what", eventElement, { class: "name k-name wide prose", head: true, value: eventText }),
        column("kind", "col.kind", (event) => h("code", {}, event.kind), { class: "p4" }),
        column("actor", "col.actor", (event) => h("span", { title: event.actor_address }, actorText(event)), {
          class: "k-a",
          value: actorText,
        }),
        column("node", "col.node", (event) => event.node, { class: "k-b p3" }),
        column("why", "col.why", (event) => event.why && h("span", { class: "reason" }, event.why), { class: "p3" }),
        column("index", "col.index", (event) => number(event.index), { class: "num p5" }),
      ],
    },
    detail: { alsoWatch: ["vms", "images", "networks"], name: eventText, body: eventDetails },
  });
