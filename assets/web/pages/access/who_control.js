// The field that chooses who gets a role in a project.
import { h, icon } from "../../components/dom.js";
import { fetchAll } from "../../http.js";
import { t } from "../../i18n.js";
import { isAllowedEverywhere } from "../../permissions.js";

const OTHER = "*";

/** [value, text] for each user and token. Administrators of the cluster have every role already. */
async function loadChoices() {
  const [users, tokens] = await Promise.all(["/v1/users", "/v1/tokens"].map((path) => fetchAll(path)));
  return [
    ...users.filter(({ role }) => role !== "admin").map(({ email }) => [email, email]),
    ...tokens.filter(({ role, state }) => role === "none" && state === "active").map(({ name }) => [`token:${name}`, t("grant.token", { name })]),
  ];
}

function choiceOrText(choices, { oninput, ...attributes }) {
  const options = [["", t("grant.choose")], ...choices, [OTHER, t("grant.other")]].map(([value, text]) => h("option", { value }, text));
  const typed = h("input", { class: "input", autocomplete: "off", spellcheck: "false", "aria-label": t("grant.typed"), oninput });
  const typedRow = h("div", { class: "pad", hidden: true }, typed, h("p", { class: "muted small" }, t("hint.grant-who")));
  const input = h("select", { ...attributes, class: "input", oninput }, options);
  input.addEventListener("input", () => (typedRow.hidden = input.value !== OTHER));
  return {
    element: [h("span", { class: "select" }, input, icon("down")), typedRow],
    input,
    read: () => (input.value === OTHER ? typed.value.trim() : input.value),
  };
}

/**
 * The override of the field: a list of the users and tokens, with `known` among them. The administrator of a project
 * may not list them, and keeps the text field.
 */
export async function whoControl(known) {
  const choices = isAllowedEverywhere("user.read") && (await loadChoices().catch(() => null));
  if (!choices) return {};
  if (known && !choices.some(([value]) => value === known)) choices.unshift([known, known]);
  return { control: (attributes) => choiceOrText(choices, attributes), "x-form": { label: "grant-who", hint: "grant-choice" } };
}
