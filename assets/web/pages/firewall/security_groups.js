// The list of security groups.
import { emptyState } from "../../components/empty_state.js";
import { column, fullWidthList, nameColumn } from "../../components/lists/resource_page.js";
import { number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { networkTabs } from "../network/network_tabs.js";
import { apiAccessButton } from "./api_access_list.js";

// Ends in "rules", as a group may have the name "new".
const addressOf = (group) => to("network", "groups", group.name, "rules");

/** The page. */
export function securityGroupsPage() {
  const create = { text: t("sg.create"), short: t("create"), address: to("network", "groups", "new") };
  return fullWidthList(
    "network",
    {
      kind: "groups",
      sort: "name",
      links: networkTabs("groups"),
      create,
      tools: [apiAccessButton()],
      text: (group) => [group.name, ...group.vms].join(" "),
      footer: (rows) => [t("rows", { n: number(rows.length) })],
      empty: () => emptyState(t("sg.none"), t("sg.say"), create.text, create.address),
      address: addressOf,
      open: (group) => go(addressOf(group)),
      columns: [
        nameColumn(),
        column("rules", "rule.all", (group) => number(group.rules.length), {
          class: "num k-b labelled",
          value: (group) => group.rules.length,
        }),
        column("vms", "place.machines", (group) => group.vms.join(", ") || "–", {
          class: "wide k-a",
          value: (group) => group.vms.length,
        }),
      ],
    },
    (rest) => rest.join("/") === "groups",
  );
}
