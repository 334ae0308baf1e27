// The form to join this node to another cluster: first a check of what would happen, then the joining itself.
import { isSingleNode } from "../../cluster_state.js";
import { fact } from "../../components/detail_panel.js";
import { h, icon, shape } from "../../components/dom.js";
import { equivalents } from "../../components/forms/cli_and_rest.js";
import { clusterFormPage, formFoot, noForm } from "../../components/forms/cluster_form_page.js";
import { errorBox } from "../../components/forms/dialog.js";
import { form } from "../../components/forms/form.js";
import { writeButton } from "../../components/write_buttons.js";
import { newKey, send } from "../../http.js";
import { causeText, number, t, translateValue } from "../../i18n.js";
import { stream } from "../../store.js";

/** The result of the check. */
function checkResult(answer) {
  const hasConflicts = answer.conflicts.length > 0;
  return h(
    "section",
    { class: "section check-result", "aria-live": "polite" },
    h("div", { class: "section-head" }, h("h2", {}, t("join.found"))),
    h(
      "div",
      { class: `status-note ${hasConflicts ? "fault" : ""}` },
      shape(hasConflicts ? "fault" : "ok"),
      h("p", {}, h("b", {}, t(hasConflicts ? "join.against" : "join.free"))),
    ),
    hasConflicts &&
      h(
        "ul",
        { class: "conflicts" },
        answer.conflicts.map((conflict) => h("li", {}, causeText(conflict))),
      ),
    answer.warnings.map((warning) => h("div", { class: "status-note attn" }, shape("attn"), h("p", {}, causeText(warning)))),
    h(
      "dl",
      { class: "facts pad" },
      fact(
        t("join.into"),
        h("span", { class: "mono" }, answer.cluster),
        t(answer.nodes === 1 ? "nodes.one" : "nodes.n", { n: number(answer.nodes) }),
      ),
      fact(t("join.brings"), translateValue("brings", answer.brings) || t("join.brings.nothing")),
      fact(t("join.stays"), t("join.stays.say"), answer.archive),
    ),
    !hasConflicts && h("p", { class: "note" }, t("join.signs-out")),
  );
}

/** The page. `witness`: this host only votes there. It has no VMs to bring, so there is nothing to check first. */
export const joinPage = (witness = false) =>
  clusterFormPage({
    path: "join",
    title: t(witness ? "witness.join.title" : "join.title"),
    text: t(witness ? "witness.join.say" : "join.say", { node: stream.node }),
    crumb: t("join.short"),
    obstacle: () => (isSingleNode() ? null : noForm(t("join.not-alone"), t("join.not-alone.say"))),
    drawForm: (body, { JoinCluster, AddWitness }) => drawForm(body, witness ? AddWitness : JoinCluster, witness),
  });

function drawForm(body, { schema, method, path, cli, positionals }, withoutCheck = false) {
  const error = errorBox();
  const result = h("div");
  const equivalent = equivalents({ method, path, cli, positionals });
  const [firstButton, firstNote] = withoutCheck ? ["join.do", "join.now"] : ["join.look", "join.first"];
  const status = h("p", { class: "description", role: "status" }, t(firstNote));
  const submitButton = writeButton(h("button", { type: "submit", class: "btn primary" }, t(firstButton)));
  let key = newKey();
  let isChecked = withoutCheck;
  let fields = null;
  fields = form(schema, {
    groups: ["join"],
    without: ["confirm", "rehearse"],
    onChange: () => fields && discardResult(),
  });
  body.replaceChildren(
    h(
      "form",
      { novalidate: true, onsubmit: submit },
      error.box,
      fields.element,
      result,
      equivalent.element,
      formFoot(status, submitButton),
    ),
  );
  discardResult();
  fields.focus();

  /** A result is valid only for the address and token that were checked. */
  function discardResult() {
    isChecked = withoutCheck;
    result.replaceChildren();
    submitButton.textContent = t(firstButton);
    status.textContent = t(firstNote);
    updateEquivalent();
  }

  function requestBody() {
    return { ...fields.values(), ...(withoutCheck ? {} : { [isChecked ? "confirm" : "rehearse"]: true }) };
  }

  function updateEquivalent() {
    equivalent.show(requestBody(), fields.schemas, key);
  }

  async function submit(event) {
    event.preventDefault();
    error.clear();
    submitButton.disabled = true;
    status.textContent = t(isChecked ? "join.joining" : "join.looking");
    try {
      const answer = await send(method, path, requestBody(), key);
      if (isChecked) return showJoined(body, answer);
      fields.showErrors([]);
      result.replaceChildren(checkResult(answer));
      isChecked = !answer.conflicts.length;
      submitButton.textContent = t(isChecked ? "join.do" : "join.look");
      status.textContent = t(isChecked ? "join.now" : "join.first");
      result.scrollIntoView({ block: "nearest" });
    } catch (problem) {
      status.textContent = t(firstNote);
      if (!fields.showErrors(problem.faults)) error.show(problem);
      body.closest("main")?.scrollTo(0, 0);
    }
    key = newKey();
    updateEquivalent();
    submitButton.disabled = false;
  }
}

/**
 * The node restarts as a member. Until then it does not answer, and users sign in with their accounts of the other
 * cluster.
 */
function showJoined(body, { cluster }) {
  const steps = ["join.step.in", "join.step.again", "join.step.sign"].map((key) => h("li", {}, icon("check"), t(key)));
  body.replaceChildren(
    h(
      "div",
      { class: "empty", role: "status" },
      h("h2", {}, t("join.done")),
      h("ol", { class: "steps" }, steps),
      h("p", { class: "mono muted" }, cluster),
    ),
  );
}
