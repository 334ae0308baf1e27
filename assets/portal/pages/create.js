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
  return form(
    create,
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
      h("details", {}, h("summary", {}, t("create.advanced")), userData),
    ),
    h("div", { class: "btns form-end" }, linkButton(t("cancel"), to("vms")), !isFull && submitButton(t("create.title"))),
  );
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
