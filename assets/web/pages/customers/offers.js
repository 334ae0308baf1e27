// What tenants may choose from, and the security groups that they cannot escape.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { fetchAll } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { customersTab } from "./customer_frame.js";
import { portOffersList } from "./port_offers.js";

await loadTexts("offers");

const LISTS = {
  plan: "/v1/plans",
  image: "/v1/images",
  network: "/v1/networks",
  destination: "/v1/backup-destinations",
  pool: "/v1/pools",
};

/** The choices of all objects that can be offered: ["plans NAME", text]. */
async function loadChoices() {
  const lists = Object.entries(LISTS).map(async ([kind, path]) =>
    (await fetchAll(path))
      .filter((row) => !row.project)
      .map(({ name }) => [`${kind}s ${name}`, `${t(`offer.kind.${kind}`)}: ${name}`]),
  );
  return [...(await Promise.all(lists)).flat(), ["services vpc-gateway", `${t("offer.kind.service")}: ${t("offer.vpc-gateway")}`]];
}

function add(choices) {
  keyedDialog("AddOffers", "offer-add", {}, {
    extraFields: { object: { type: "string", ...named("offer-object", { choices }) } },
    formOptions: { only: ["object", "customer"], overrides: { customer: named("offer-customer") } },
    adjust({ object = "", ...values }) {
      const [field, ...name] = object.split(" ");
      return field ? { ...values, [field]: [name.join(" ")] } : values;
    },
  });
}

function offerLine(offer) {
  const fixed = { [`${offer.kind}s`]: [offer.name], ...(offer.customer && { customer: offer.customer }) };
  const withdraw = () => keyedDialog("RemoveOffers", "offer-rm", offer, { fixed, formOptions: { only: [] } });
  return line(
    offer.kind === "service" ? t("offer.vpc-gateway") : offer.name,
    [tag(t(`offer.kind.${offer.kind}`))],
    [detail(offer.customer || t("offer.all-customers"))],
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

/** The page. */
export const offersPage = () =>
  customersTab("offers", () => [
    loadedList({
      path: "/v1/offers?sort=kind&limit=1000",
      tables: ["offer"],
      title: t("customers.tab.offers"),
      lines: (rows, hasMore) => [...rows.map(offerLine), ...(hasMore ? [line(t("customers.more"), [], [])] : [])],
      emptyText: t("offer.none"),
      button: () => changeButton(t("offer-add"), "offer.change", () => loadChoices().then(add, showFailure)),
    }),
    portOffersList(),
    loadedList({
      path: "/v1/security-groups?sort=name&limit=1000",
      tables: ["security_group", "enforced_group"],
      title: t("enforced.title"),
      lines: (groups) => groups.map(groupLine),
      emptyText: t("enforced.no-groups"),
    }),
  ]);
