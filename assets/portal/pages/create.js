// The form for a new VM.
import { supportLine } from "../brand.js";
import { h } from "../components/dom.js";
import { choices, codeField, field, form, nameField, submitButton } from "../components/form.js";
import { selectInput } from "../components/forms/fields.js";
import { card, emptyState, linkButton, pageHead } from "../components/parts.js";
import { statusNote } from "../components/status_note.js";
import { get } from "../http.js";
import { t } from "../i18n.js";
import { loadError, loading, poll } from "../live.js";
import { change } from "../operations.js";
import { mayChange } from "../permissions.js";
import { go, to } from "../router.js";
import { planOption, quotaLeftText } from "./quota.js";
import { firstPasswordField, keyFields, withSavedKeys } from "./ssh_keys.js";

/** The choice of a project; nothing if the customer has only one. */
export const projectField = ({ projects }) =>
  projects.length > 1 && field(t("project"), selectInput("project", projects, String));

/** The choice of an image. */
export const imageChoices = (legend, name, images, selected) =>
  choices(legend, name, images.map((image) => ({ value: image.name, title: image.name })), selected);

function networkChoices(offers, vpcs) {
  const versions = ({ ipv4, ipv6 }) => [ipv4 && "IPv4", ipv6 && "IPv6"].filter(Boolean).join(" + ");
  const options = [
    ...offers.networks.map((network) => ({ value: network.name, title: network.name, text: versions(network) })),
    ...vpcs.items.map((vpc) => ({ value: vpc.name, title: vpc.name, text: `${t("vpc")} · ${vpc.cidr}` })),
  ];
  return options.length > 0 && choices(t("network"), "network", options);
}

/** The choice of a plan, and below it that of one of its locations. */
function planChoices(offers, options) {
  const locationsOf = (name) => offers.plans.find((plan) => plan.name === name)?.locations ?? [];
  const [plans, locations] = [choices(t("plan"), "plan", options), h("div", {})];
  function showLocations() {
    const names = locationsOf(plans.querySelector(":checked")?.value);
    const chosen = names.find((name) => name === locations.querySelector(":checked")?.value);
    const tiles = names.map((name) => ({ value: name, title: name }));
    locations.replaceChildren(...(names.length ? [choices(t("location"), "location", tiles, chosen)] : []));
  }
  plans.addEventListener("change", showLocations);
  showLocations();
  return [plans, locations];
}

const PRESETS = ["ssh-only", "web", "locked", "open"];

/** The choice of incoming connections, and the sentence about the new VM. `update(form, changed)` follows the other fields. */
function accessParts() {
  const [choice, sentence] = [h("div", {}), h("div", { class: "form-summary", role: "status" })];
  let [chosen, chosenNetwork, lastQuery, defaults] = [null, "", null, null];
  function show(values) {
    if (!defaults) return;
    const hasKey = Boolean(values.ssh_keys?.trim()) || withSavedKeys(values).saved_keys.length > 0;
    const preset = chosen ?? (hasKey && defaults.can_choose_firewall ? "ssh-only" : defaults.firewall);
    const names = defaults.can_choose_firewall ? [...new Set([...PRESETS, defaults.firewall, preset])] : [preset];
    const tiles = names.map((name) => ({ value: name, title: t(`incoming.${name}`) }));
    const shown = [...choice.querySelectorAll("input")].map((input) => input.value);
    if (`${shown}` !== `${names}`) choice.replaceChildren(choices(t("firewall.in"), "firewall", tiles, preset));
    choice.querySelector(`[value="${preset}"]`).checked = true;
    const text = t("create.summary", {
      network: defaults.network,
      protection: t(defaults.protect ? "create.protected" : "create.not-protected"),
      backups: t(defaults.backup_schedule ? "create.backed-up" : "create.not-backed-up"),
      incoming: t(`incoming.${preset}`),
    });
    sentence.replaceChildren(preset === "locked" ? statusNote("attn", text, t("incoming.locked.say")) : h("p", {}, text));
  }
  async function update(element, changed = null) {
    if (changed?.name === "firewall") chosen = changed.value;
    if (changed?.name === "network") chosenNetwork = changed.value;
    const read = () => Object.fromEntries(new FormData(element));
    const { plan = "", project = "" } = read();
    const query = String(new URLSearchParams({ plan, network: chosenNetwork, project }));
    if (query !== lastQuery) {
      lastQuery = query;
      const answer = await get(`/v1/vm-defaults?${query}`).catch(() => null); // sending the form says what is wrong
      if (query !== lastQuery) return;
      defaults = answer;
      // Until the user picks a network, the form follows the default of the plan or the project.
      for (const input of answer ? element.querySelectorAll("[name=network]") : []) input.checked = input.value === answer.network;
      if (!answer) [choice, sentence].forEach((part) => part.replaceChildren());
    }
    show(read());
  }
  // The default is left to the server, which may not allow a choice.
  const withoutDefault = ({ firewall, ...values }) => (firewall === defaults?.firewall ? values : { ...values, firewall });
  return { choice, sentence, update, withoutDefault };
}

async function create(values) {
  const { vm } = await change("POST", "/v1/vms", withSavedKeys(values), t("create.done", values));
  go(to("vms", vm));
}

function createForm([offers, quota, vpcs, keys]) {
  if (!offers.self_service || !mayChange()) return emptyState("info", t("create.closed"), t("create.closed.say"));
  if (!offers.plans.length || !offers.images.length)
    return emptyState("info", t("create.no-offers"), t("create.no-offers.say"));
  const plans = offers.plans.map((plan) => planOption(plan, quota));
  const isFull = plans.every((plan) => plan.obstacle);
  const userData = codeField(t("create.user-data"), "user_data", { rows: 6 }, t("create.user-data.say"));
  const access = accessParts();
  const element = form(
    (values) => create(access.withoutDefault(values)),
    isFull && statusNote("attn", t("create.full"), t("create.full.say"), supportLine()),
    card({ title: t("create.system") }, imageChoices(t("image"), "image", offers.images)),
    card({ title: t("create.size"), text: quotaLeftText(quota) }, planChoices(offers, plans)),
    card(
      { title: t("create.access") },
      nameField(),
      projectField(offers),
      networkChoices(offers, vpcs),
      keyFields(keys, t("create.ssh-keys.say")),
      firstPasswordField(t("create.password.say")),
      access.choice,
      h("details", {}, h("summary", {}, t("create.advanced")), userData),
    ),
    !isFull && access.sentence,
    h("div", { class: "btns form-end" }, linkButton(t("cancel"), to("vms")), !isFull && submitButton(t("create.title"))),
  );
  element.addEventListener("input", ({ target }) => access.update(element, target));
  access.update(element);
  return element;
}

export function createPage() {
  const error = loadError();
  const placeholder = h("div", {}, error.element, loading());
  // The form takes the place of the polled element, so that nothing replaces what the user has typed.
  poll(placeholder, {
    load: () => Promise.all(["/v1/offers", "/v1/quota", "/v1/vpcs", "/v1/ssh-keys"].map((path) => get(path))),
    show: (data) => placeholder.replaceWith(createForm(data)),
    fail: error.show,
  });
  return [pageHead(t("create.title")), placeholder];
}
