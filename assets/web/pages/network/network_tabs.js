// The pages that belong to Networks, and the links between them.
import { h } from "../../components/dom.js";
import { t } from "../../i18n.js";
import { go, to } from "../../router.js";

/** `links` for `listPage`. `current`: the list that is open. */
export const networkTabs = (current) =>
  [
    { text: t("place.network"), address: to("network"), count: "networks" },
    { text: t("sg.all"), address: to("network", "groups"), count: "groups" },
    { text: t("history.title"), address: to("network", "history") },
    { text: t("net.rdns"), address: to("network", "rdns") },
    { text: t("net.hosts"), address: to("network", "hosts") },
  ].map((link) => ({ ...link, isCurrent: link.count === current }));

/** A page below the list `parent`: [text, address]. */
export const networkSubpage = (parent, title, content, button = "") => ({
  element: h(
    "div",
    { class: "page network-page" },
    h("div", { class: "head" }, h("h1", { class: "same" }, title), button),
    content,
  ),
  crumbs: () => [parent, [title, ""]],
  close: () => go(parent[1]),
});
