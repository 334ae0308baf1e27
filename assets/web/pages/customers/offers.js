// What tenants and teams may use, and the security groups that tenants cannot escape.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { placePage } from "../../components/tabbed_pages.js";
import { fetchAll } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { severalOf } from "../hosts/controls.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { portOffersList } from "./port_offers.js";

await Promise.all(["customers", "offers"].map(loadTexts));

const LISTS = {
  plan: "/v1/plans",
  image: "/v1/images",
  network: "/v1/networks",
  destination: "/v1/backup-destinations",
  pool: "/v1/pools",
  device: "/v1/device-mappings",
};
const RECIPIENTS = { projects: "/v1/projects", customers: "/v1/customers" };

/** The names of all that can be offered and of all that can get an offer, by the field of the request. */
async function loadChoices() {
  const paths = [...Object.entries(LISTS).map(([kind, path]) => [`${kind}s`, path]), ...Object.entries(RECIPIENTS)];
  const lists = paths.map(async ([field, path]) => [
    field,
    (await fetchAll(path)).filter((row) => field !== "networks" || !row.project).map(({ name }) => [name, name]),
  ]);
  const { projects, customers, ...objects } = Object.fromEntries(await Promise.all(lists));
  return { ...objects, services: customers.length ? [["vpc-gateway", t("offer.vpc-gateway")]] : [], projects, customers };
}

function add(choices, projects) {
  const fields = Object.keys(choices).filter((field) => choices[field].length);
  const control = (field) => severalOf(`offer-${field}`, choices[field], field === "projects" ? projects : []);
  keyedDialog("AddOffers", "offer-add", {}, {
    formOptions: { only: fields, overrides: Object.fromEntries(fields.map((field) => [field, control(field)])) },
    isReady: (values) => Object.keys(values).some((field) => !(field in RECIPIENTS)),
    // A cluster below feature level 5 knows only the field for one customer.
    adjust: ({ customers = [], ...values }) =>
      customers.length > 1 ? { ...values, customers } : { ...values, ...(customers.length && { customer: customers[0] }) },
  });
}

/** Open the dialog for offers, with these projects chosen. */
export const addOffers = (projects = []) => loadChoices().then((choices) => add(choices, projects), showFailure);

function offerLine(offer) {
  const { customer, project } = offer;
  const fixed = { [`${offer.kind}s`]: [offer.name], ...(customer && { customer }), ...(project && { projects: [project] }) };
  const withdraw = () => keyedDialog("RemoveOffers", "offer-rm", offer, { fixed, formOptions: { only: [] } });
  return line(
    offer.kind === "service" ? t("offer.vpc-gateway") : offer.name,
    [tag(t(`offer.kind.${offer.kind}`))],
    [detail(project ? t("offer.to-project", { project }) : customer || t("offer.everybody"))],
    changeButton(t("offer-rm"), "offer.change", withdraw, offer.name),
  );
}

function groupLine(group) {
  const { name, enforced, enforced_only: only, enforced_except: except } = group;
  const fixed = { group: name };
  const formOptions = {
    overrides: { only: named("enforce-only"), except: named("enforce-except") },
    preset: { only: only.join("\n"), except: except.join("\n") },
  };
  const enforce = () => keyedDialog("EnforceGroup", "enforce", group, { fixed, formOptions });
  const release = () => keyedDialog("ReleaseGroup", "release-group", group, { fixed });
  const scope = only.length ? "only" : except.length ? "except" : enforced ? "all" : "none";
  return line(
    name,
    [],
    [detail(t(`enforced.${scope}`, { names: [...only, ...except].join(", ") }))],
    [
      changeButton(t(enforced ? "enforce.change" : "enforce"), "firewall.enforce", enforce, name),
      enforced && changeButton(t("release-group"), "firewall.enforce", release, name),
    ],
  );
}

/** The section with all that a project is offered, or with all offers. */
export const offerList = (project) =>
  loadedList({
    path: `/v1/offers?sort=kind&limit=1000${project ? `&project=${project.id}` : ""}`,
    tables: ["offer", "project_offer", "project"],
    title: t("place.offers"),
    lines: (rows, hasMore) => [...rows.map(offerLine), ...(hasMore ? [line(t("customers.more"), [], [])] : [])],
    emptyText: t("offer.none"),
    button: () => changeButton(t("offer-add"), "offer.change", () => addOffers(project ? [project.name] : [])),
  });

/** The page. */
export const offersPage = () =>
  placePage("offers", () => [
    offerList(),
    portOffersList(),
    loadedList({
      path: "/v1/security-groups?sort=name&limit=1000",
      tables: ["security_group", "enforced_group"],
      title: t("enforced.title"),
      lines: (groups) => groups.map(groupLine),
      emptyText: t("enforced.no-groups"),
    }),
  ]);
