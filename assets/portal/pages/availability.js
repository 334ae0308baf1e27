// When and why one VM, or all VMs of the customer, did not run in a month.
import { causeName, downloads, lengthText, monthChoice, newestInterruptions, percentText, reasonText, sumsOf } from "../components/availability.js";
import { h } from "../components/dom.js";
import { button, card, facts, linkButton, pageHead, row, rows } from "../components/parts.js";
import { currentUser, get, vmPath } from "../http.js";
import { dateTime, t } from "../i18n.js";
import { loadError, loading } from "../live.js";
import { to } from "../router.js";

function interruptionsCard(statement, withNames) {
  const [shown, more] = newestInterruptions(statement);
  const line = (each) =>
    row(
      `${each.vm} ${each.since}`,
      `${causeName(each)} · ${reasonText(each)}`,
      [withNames && each.name, `${dateTime(each.since)} – ${dateTime(each.until)}`],
      lengthText(each.duration_s),
    );
  return card({ title: t("availability.interruptions"), text: more || "" }, rows(shown.map(line), t("availability.no-interruption")));
}

function cards(statement, isOfAll) {
  if (!statement.vms.length) return [card({ title: t("availability") }, rows([], t("availability.none")))];
  const name = isOfAll ? currentUser().customer : statement.vms[0].name;
  const buttons = downloads(statement, name).map(([label, save]) => button(label, save, "compact"));
  const vmRow = (vm) => row(vm.vm, vm.name, sumsOf(vm).map((sum) => sum.join(": ")), percentText(vm));
  return [
    card({ title: t("availability"), text: t("availability.say"), buttons }, facts([[t("availability"), percentText(statement)], ...sumsOf(statement)])),
    isOfAll && card({ title: t("availability.vms") }, rows(statement.vms.map(vmRow))),
    interruptionsCard(statement, isOfAll),
  ];
}

/** A statement is read once for each choice of a month, since it takes more work than other answers. */
function statementOf(path, isOfAll) {
  const error = loadError();
  const body = h("div", { class: "cards" }, loading());
  let lastRequest = 0;
  async function load(month) {
    const request = (lastRequest += 1);
    const answer = await get(path, { month }).catch((problem) => problem);
    if (request !== lastRequest) return;
    error.clear();
    body.replaceChildren();
    if (answer instanceof Error) return error.show(answer);
    body.append(...cards(answer, isOfAll).filter(Boolean));
  }
  const choice = monthChoice(load);
  error.element.querySelector("button").addEventListener("click", () => load(choice.value));
  load("");
  const allLink = !isOfAll && linkButton(t("availability.all"), to("availability"));
  return h("div", { class: "cards availability" }, h("div", { class: "btns" }, choice, allLink), error.element, body);
}

export const availabilityTab = (id) => ({ element: statementOf(`${vmPath(id)}/availability`, false) });

export const availabilityPage = () => [pageHead(t("availability")), statementOf("/v1/availability", true)];
