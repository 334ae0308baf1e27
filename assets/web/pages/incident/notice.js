// The banner above the pages during an incident, its item on the overview, and its entry in the navigation.
import { setIncident } from "../../attention_causes.js";
import { h, icon, shape } from "../../components/dom.js";
import { get } from "../../http.js";
import { number, t, timeOfDay } from "../../i18n.js";
import { currentPlace, to } from "../../router.js";
import { stream } from "../../store.js";
import { isLengthened, pauseAfter } from "./polling.js";
import { causesText, countTexts, isUrgent } from "./texts.js";

// What has been no incident for a minute, such as a node in maintenance, is asked about less often.
const [SETTLED_MS, SLOW_POLL_MS] = [60_000, 20_000];
const MAX_CUSTOMERS = 3;

// By the container of the banner, which is new after each sign-in.
const watches = new WeakMap();

/** `signs`: a text that changes with what seems to be lost, and is empty if nothing does. */
export function updateNotice(container, sidebar, signs) {
  if (!watches.has(container)) watches.set(container, { incident: null, signs: "", changedAt: 0, askedAt: 0, pauseMs: 0 });
  const watch = watches.get(container);
  const draw = () => {
    setIncident(watch.incident?.state === "active" && stream.live ? summaryOf(watch.incident) : null);
    drawBanner(container, watch.incident);
    drawEntries(sidebar, watch);
  };
  // The signs change often in a large incident, so a slow node keeps its pause.
  if (watch.signs !== signs) Object.assign(watch, { signs, changedAt: Date.now(), askedAt: isLengthened(watch.pauseMs) ? watch.askedAt : 0 });
  const isActive = watch.incident?.state === "active";
  const pauseMs = isActive || Date.now() - watch.changedAt < SETTLED_MS ? watch.pauseMs : Math.max(watch.pauseMs, SLOW_POLL_MS);
  if ((signs || isActive) && stream.live && !watch.isAsking && Date.now() - watch.askedAt >= pauseMs) ask(watch).then(draw);
  draw();
}

async function ask(watch) {
  const startedAt = performance.now();
  watch.isAsking = true;
  watch.incident = await get("/v1/incident?limit=0").catch(() => watch.incident);
  watch.wasActive ||= watch.incident?.state === "active";
  Object.assign(watch, { isAsking: false, askedAt: Date.now(), pauseMs: pauseAfter(startedAt) });
}

/** What the overview says of an incident. */
function summaryOf(incident) {
  const { causes, customers, more_customers: unlisted } = incident;
  const namesOf = (isPool) => causes.filter((cause) => (cause.kind === "pool") === isPool).map((cause) => cause.name);
  const counts = countTexts(incident).map(([, text]) => text);
  const names = customers.slice(0, MAX_CUSTOMERS).map((customer) => customer.name).join(", ");
  const n = customers.length + unlisted;
  const why = [
    incident.since && t("incident.began", { time: timeOfDay(Date.parse(incident.since)) }),
    counts.length > 0 && `${counts.join(", ")}.`,
    n > 0 && t("incident.affects", { n: number(n), names: n > MAX_CUSTOMERS ? `${names}…` : names }),
  ];
  const kind = isUrgent(incident) ? "fault" : "attn";
  return { kind, title: causesText(incident), why: why.filter(Boolean).join(" "), nodes: namesOf(false), pools: namesOf(true) };
}

const isOnPage = () => currentPlace().path[0] === "incident";

function drawBanner(container, incident) {
  const isShown = incident?.state === "active" && stream.live && !["incident", "overview", undefined].includes(currentPlace().path[0]);
  const counts = isShown ? countTexts(incident).map(([, text]) => text).join(", ") : "";
  // Without a quorum, the banner above this one has the cause.
  const title = isShown && (incident.quorum ? causesText(incident) : t("incident.banner"));
  const kind = isShown && isUrgent(incident) ? "fault" : "attn";
  const look = isShown ? `${kind} ${title} ${counts}` : "";
  if ((container.dataset.look ?? "") === look) return;
  container.dataset.look = look;
  if (!isShown) return container.replaceChildren();
  // The link stays the same element, so that it keeps the focus and is not replaced under the pointer.
  if (!container.firstChild)
    container.append(h("div", {}, h("span"), h("p"), h("a", { class: "btn compact", href: to("incident") }, t("incident.open"))));
  const [mark, text] = container.firstChild.children;
  container.firstChild.className = `incident-banner ${kind}`;
  mark.replaceWith(shape(kind));
  text.replaceChildren(h("b", {}, title), counts && ` ${counts}.`);
}

/** The entry stays after the end, since the page then says what remains to be done. */
function drawEntries(sidebar, { incident, wasActive }) {
  if (!wasActive) return;
  for (const list of sidebar.querySelectorAll(".nav-list, #more-pages")) {
    if (!list.querySelector('[data-place="incident"]')) list.prepend(entry(list));
    const end = list.querySelector('[data-place="incident"] .end');
    const count = incident.state === "active" ? number(incident.waiting || incident.causes.length) : "";
    if (end.textContent !== count) end.textContent = count;
    end.className = `end ${count && (isUrgent(incident) ? "fault" : "attn")}`;
  }
}

function entry(list) {
  const props = { class: "nav-link", href: to("incident"), "data-place": "incident", "aria-current": isOnPage() && "page" };
  const link = h("a", props, icon("incident"), h("span", {}, t("place.incident")), h("span", { class: "end" }));
  return h("li", { onclick: () => list.popover && list.hidePopover() }, link);
}
