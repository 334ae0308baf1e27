// The page of an incident: what is lost, which VMs and customers that concerns, and the next step for each.
import { members } from "../../cluster_state.js";
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { h, shape } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { statusNote } from "../../components/status_note.js";
import { writeButton } from "../../components/write_buttons.js";
import { get } from "../../http.js";
import { number, t, timeOfDay } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { showFailure } from "../vm/vm_dialog.js";
import { pauseAfter } from "./polling.js";
import { RECOVER_PERMISSION, recoverNode } from "./recovery.js";
import { causeTitle, countTexts, isUrgent, sinceText } from "./texts.js";
import { reasonText, STATE_SHAPES, vmLine } from "./vm_lines.js";

const failover = lazyModule("pages/ha/failover_actions.js");
const [FIRST_VMS, MOST_VMS] = [100, 1000];
const TASK_PAGES = { unprotected: `${to("replicas")}?show=unprotected`, "old-disks": to("storage", "kept"), away: to("nodes") };

const linkButton = (text, href) => h("a", { class: "btn compact", href }, text);
const moreText = (n) => n > 0 && h("p", { class: "muted small pad" }, t("incident.more", { n: number(n) }));

function section(title, lines, ...others) {
  const heading = h("div", { class: "section-head" }, h("h2", {}, title));
  return lines.length > 0 && h("section", { class: "section" }, heading, h("ul", { class: "lines" }, lines), others);
}

/** The ways out of a lost quorum, the least invasive one first. */
function quorumAdvice({ hosts }) {
  const names = members()
    .filter((member) => member.reached === false)
    .map((member) => `${member.name} (${member.address})`);
  const informed = hosts.find((host) => host.quorum);
  const steps = [
    informed && t("incident.quorum.elsewhere", informed),
    names.length ? t("byhand.start", { names: names.slice(0, 10).join(", ") }) : t("byhand.wait"),
    names.length > 0 && t("byhand.recover"),
  ];
  return h("ol", { class: "ways-out" }, steps.filter(Boolean).map((text) => h("li", {}, text)));
}

function nodeAdvice(cause, incident, isFirst) {
  const mayRecover = incident.quorum && cause.kind === "node" && cause.vms > 0 && !cause.host_answers && !cause.stranded;
  const ifOff = cause.stranded ? "stranded" : mayRecover ? "recover" : "start";
  const key = cause.kind === "silent" ? "silent" : cause.host_answers ? "answers" : ifOff;
  const props = { type: "button", class: `btn compact ${isFirst ? "primary" : ""}`, "data-key": cause.id };
  const button = h("button", { ...props, onclick: () => recoverNode(cause) }, t("recover.all", cause));
  return [
    h("p", {}, cause.vms > 0 && `${t("incident.node.vms", { n: number(cause.vms) })} `, t(`incident.node.${key}`, cause)),
    mayRecover && (isAllowed(RECOVER_PERMISSION) ? h("div", { class: "btns" }, writeButton(button)) : h("p", {}, t("recover.admins"))),
  ];
}

const poolAdvice = (cause) => [
  h("p", {}, t("incident.why"), " ", reasonText(cause), " ", !cause.unclaimed && t(cause.nodes?.length ? "incident.pool.shared" : "incident.pool.say")),
  h("div", { class: "btns" }, linkButton(t("need.open", cause), to("storage", cause.id))),
];

function causeNotes(incident) {
  const kind = isUrgent(incident) ? "fault" : "attn";
  // Without a quorum nothing can be done about single nodes, so they are named below it.
  const causes = incident.causes.filter((cause) => incident.quorum || cause.kind !== "node");
  const first = causes.find((cause) => cause.kind === "node" && cause.vms > 0 && !cause.stranded);
  const advice = (cause) =>
    cause.kind === "quorum"
      ? [h("p", {}, t("incident.why"), " ", reasonText(cause)), h("p", {}, t("incident.quorum.say")), quorumAdvice(incident)]
      : cause.kind === "pool"
        ? poolAdvice(cause)
        : nodeAdvice(cause, incident, cause === first);
  const began = ({ since }) => since && t("incident.began", { time: timeOfDay(Date.parse(since)) });
  const notes = causes.map((cause) => statusNote(kind, causeTitle(cause), began(cause), ...advice(cause)));
  return [...notes, moreText(incident.more_causes)];
}

function calmNote({ state, ended_at: endedAt, remaining, waiting }, wasActive) {
  if (state === "none" && !wasActive) return statusNote("ok", t("incident.none"), t("incident.none.say"));
  const ended = endedAt ? `${t("incident.over.at", { time: timeOfDay(Date.parse(endedAt)) })} ` : "";
  const rest = t(remaining.length || waiting ? "incident.over.rest" : "incident.none.say");
  return statusNote(waiting ? "attn" : "ok", t("incident.over"), ended + rest);
}

/** `vms`: those that the incident lists. */
function taskButton({ kind, node, names: [name] }, vms) {
  const text = t(`incident.task.${kind}.open`, { name });
  if (kind === "failback") {
    const onclick = () => failover.load().then(({ failBack }) => failBack(node), showFailure);
    return writeButton(h("button", { type: "button", class: "btn compact", "data-key": `back-${node}`, onclick }, text), "ha.change");
  }
  const vm = vms.find((each) => each.name === name && each.former_node === node);
  return linkButton(text, TASK_PAGES[kind] ?? (vm ? to("machines", vm.id) : to("machines")));
}

function taskLine(task, vms) {
  const { kind, count, names, node } = task;
  const shown = names.join(", ") + (count > names.length ? "…" : "");
  const text = t(`incident.task.${kind}.say`);
  const details = [h("p", {}, kind === "old-disks" ? withDocumentation(text, "repair/recovery") : text), detail(shown)];
  return line(t(`incident.task.${kind}`, { n: number(count), node }), [], details, taskButton(task, vms) || []);
}

const customerLine = ({ id, name, vms, waiting }) =>
  h(
    "li",
    {},
    shape(waiting ? "fault" : "ok"),
    h("a", { class: "link grow", href: to("customers", id) }, name),
    h("span", {}, t(waiting ? "incident.customer" : "incident.customer.fine", { vms: number(vms), waiting: number(waiting) })),
  );

const hostLine = ({ node, running, frozen, problem }) =>
  line(node, [], detail(t("incident.host", { running: number(running), frozen: number(frozen) }), problem));

const lostLine = (cause) => line(cause.name, [], detail(t("incident.host.silent"), sinceText(cause.since)));

function sections(incident, showMore) {
  const { vms, more_vms: moreVms, customers, hosts, causes, remaining, quorum } = incident;
  const unheard = quorum ? [] : causes.filter((cause) => cause.kind === "node" && !cause.host_answers);
  const more = h("button", { type: "button", class: "btn compact", onclick: showMore }, t("incident.show-more"));
  const tasks = section(t("incident.remaining"), remaining.map((task) => taskLine(task, vms)));
  const lists = [
    section(t("place.machines"), vms.map(vmLine), moreText(moreVms), moreVms > 0 && vms.length < MOST_VMS && more),
    section(t("incident.customers"), customers.map(customerLine), moreText(incident.more_customers)),
    section(t("incident.hosts"), [...hosts.map(hostLine), ...unheard.map(lostLine)]),
  ];
  return incident.state === "active" ? [...lists, tasks] : [tasks, ...lists];
}

const countMarks = (incident) =>
  countTexts(incident).map(([state, text]) =>
    h("span", { class: `state ${STATE_SHAPES[state]}` }, shape(STATE_SHAPES[state]), text),
  );

/** The page. Hosts change without any row in the database, so it asks again and again while it is visible. */
export function incidentPage() {
  const error = errorBox();
  const source = h("p", { class: "description" }, t("loading"));
  const [notes, counts] = [h("div", { class: "page-notes" }), h("p", { class: "incident-counts", role: "status" })];
  const body = h("div", { class: "sections loaded-list" });
  const heading = h("div", { class: "head" }, h("h1", { class: "same" }, t("place.incident")), source);
  const element = h("div", { class: "page incident" }, heading, error.box, notes, counts, body);
  let [limit, shown, timer, wasActive, hasEnded, answeredAt] = [FIRST_VMS, "", 0, false, false, 0];

  function show(incident) {
    const isActive = incident.state === "active";
    wasActive ||= isActive;
    const text = t(incident.quorum ? "incident.source" : "incident.source.alone", incident);
    source.replaceChildren(...withDocumentation(text, "repair/troubleshooting"));
    replaceKeepingFocus(notes, (isActive ? causeNotes(incident) : [calmNote(incident, wasActive)]).filter(Boolean));
    counts.replaceChildren(...countMarks(incident));
    replaceKeepingFocus(body, sections(incident, showMore).filter(Boolean));
  }

  function showMore() {
    limit = MOST_VMS;
    load();
  }

  async function load() {
    const startedAt = performance.now();
    const answer = document.hidden && shown ? null : await get(`/v1/incident?limit=${limit}`).catch((problem) => problem);
    if (hasEnded) return;
    clearTimeout(timer);
    timer = setTimeout(load, pauseAfter(startedAt));
    if (answer instanceof Error) {
      const hint = answeredAt ? t("incident.outdated", { time: timeOfDay(answeredAt) }) : answer.hint;
      element.classList.add("outdated");
      error.show({ message: answer.message, code: answer.code, hint });
    } else if (answer) {
      answeredAt = Date.now();
      element.classList.remove("outdated");
      error.clear();
      const text = JSON.stringify(answer);
      if (text !== shown) show(answer);
      shown = text;
    }
  }

  load();
  return {
    element,
    crumbs: () => [[t("place.incident"), ""]],
    end() {
      hasEnded = true;
      clearTimeout(timer);
    },
  };
}
