// The health checks of a node, at first the connected one. They run when this section opens and on request: they take
// seconds and read the whole database.
import { members } from "../../cluster_state.js";
import { h } from "../../components/dom.js";
import { selectInput } from "../../components/forms/fields.js";
import { stateMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { get } from "../../http.js";
import { findText, number, t, translate } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { bundleButton } from "./support_bundle.js";

const STATES = { ok: "healthy", warn: "attention", fail: "faulty" };
/** The result in the user's language, or in English if this page does not know its code. */
const resultText = ({ code, values, says: text }) =>
  translate(`check.${code}`, values) ?? h("span", { lang: "en" }, text);
/** What to do about it, likewise. */
const adviceElement = ({ advice: code, values, next: command }) =>
  h("p", { class: "muted" }, t("doctor.next"), " ", h("code", {}, translate(`advice.${code}`, values) ?? command));

const checkLine = (check) =>
  h(
    "li",
    {},
    h("span", { class: "mark-cell" }, stateMark(STATES[check.state])),
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong" }, findText(`checked.${check.name.replaceAll(" ", "-")}`) ?? check.name, ":"),
      " ",
      resultText(check),
      check.next && adviceElement(check),
    ),
  );

const balanceLink = () => h("a", { class: "btn compact", href: to("placement", "balance") }, t("balance.title"));
const selftestLink = () =>
  isAllowed("selftest.read") && h("a", { class: "btn compact", href: to("cluster", "selftest") }, t("selftest.title"));

/** The section; it loads its content itself. */
export function healthChecks() {
  const source = h("span", { class: "muted small" });
  const body = h("div", { "aria-live": "polite" });
  const repeatButton = h(
    "button",
    { type: "button", class: "btn compact quiet end", title: "girginosvm doctor", onclick: runChecks },
    t("doctor.again"),
  );
  const names = members().map((member) => member.name).sort();
  const own = members().find((member) => member.here)?.name;
  const choice = selectInput("doctor-node", names, String, { value: own, "aria-label": t("doctor.node"), onchange: checkOther });
  let [path, lastRun] = ["/v1/doctor", 0];
  const element = h(
    "section",
    { class: "section health-checks" },
    h("div", { class: "section-head" }, h("h2", {}, t("doctor.title")), names.length > 1 && choice, source, repeatButton),
    body,
    h("p", { class: "pad btns" }, bundleButton(), selftestLink(), balanceLink()),
  );
  function checkOther({ target }) {
    path = `/v1/doctor?node=${encodeURIComponent(target.value)}`;
    source.replaceChildren();
    body.replaceChildren();
    runChecks();
  }
  async function runChecks() {
    const run = (lastRun += 1);
    repeatButton.disabled = true;
    if (!body.firstChild) body.replaceChildren(h("p", { class: "secondary pad" }, t("loading")));
    const answer = await get(path).catch((problem) => problem);
    if (run !== lastRun) return;
    if (answer instanceof Error)
      body.replaceChildren(h("p", { class: "secondary pad", role: "alert" }, t("doctor.not", { why: answer.message })));
    else show(answer);
    repeatButton.disabled = false;
  }
  function show({ node, at: checkedAt, checks }) {
    const problems = checks.filter((check) => check.state !== "ok");
    const passed = checks.filter((check) => check.state === "ok");
    source.replaceChildren(node, " · ", time(checkedAt));
    body.replaceChildren(
      problems.length
        ? h("ul", { class: "lines" }, problems.map(checkLine))
        : h("p", { class: "secondary pad" }, t("doctor.well", { n: number(passed.length) })),
      passed.length
        ? h(
            "details",
            {},
            h("summary", { class: "secondary pad" }, t("doctor.good", { n: number(passed.length) })),
            h("ul", { class: "lines" }, passed.map(checkLine)),
          )
        : "",
    );
  }
  runChecks();
  return element;
}
