// The bar above every page: where the user is, search, the cluster's status, and the account menu.
import { overallStatus } from "../../attention.js";
import { cluster, isSingleNode } from "../../cluster_state.js";
import { currentUser, signOut } from "../../http.js";
import { t } from "../../i18n.js";
import { seesCluster } from "../../permissions.js";
import { places } from "../../navigation.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { openDocumentation } from "../documentation_link.js";
import { h, hidden, icon, shape } from "../dom.js";
import { menu } from "../menu.js";
import { runningText } from "../status.js";
import { languageAndTheme } from "./appearance.js";
import { openPalette } from "./command_palette.js";

/** The element; `showHelp()` lists the keyboard shortcuts. */
export function topBar(showHelp) {
  const name = currentUser()?.name ?? "";
  const label = t("person", { name });
  const initials = name.slice(0, 2).toUpperCase(); // a picture for the name, and no text of the button
  const account = h("button", { type: "button", class: "account", "aria-label": label, title: name, "data-initials": initials });
  const search = h(
    "button",
    { type: "button", class: "search-button", title: t("palette.hint"), onclick: () => openPalette(places()) },
    icon("search"),
    h("span", {}, t("search.short")),
    h("kbd", { "aria-hidden": "true" }, "Ctrl K"),
  );
  const accountMenu = menu(account, label, [
    { text: t("documentation"), icon: "info", action: openDocumentation },
    { text: t("keys.title"), icon: "key", action: showHelp },
    null,
    { text: t("sign-out"), icon: "right", action: signOut },
  ]);
  return h(
    "header",
    { class: "top" },
    h("nav", { class: "crumbs", "aria-label": t("here") }, h("ol", { class: "crumbs" })),
    search,
    seesCluster() && h("a", { class: "cluster", href: to("cluster") }),
    h("div", { class: "tools" }, languageAndTheme(), accountMenu),
  );
}

/** Show the path to the open page: [[text, address]]; the last one is the page itself. */
export function showCrumbs(element, crumbs) {
  const lines = crumbs.map(([text, address], index) => {
    const isLast = index === crumbs.length - 1;
    const crumb = isLast ? h("span", { class: "clip", "aria-current": "page" }, text) : h("a", { href: address }, text);
    return h("li", { class: "clip" }, crumb);
  });
  element.querySelector("ol").replaceChildren(...lines);
}

/** Update the cluster's status: one word, then nodes or votes, then VMs or the leader. */
export function updateClusterStatus(element) {
  const link = element.querySelector(".cluster");
  const { kind, word, cause } = overallStatus();
  if (link.title !== cause) link.title = cause;
  link.className = `cluster ${kind}`;
  const vms = [...rowsOf("vms").values()];
  const nodeCount = rowsOf("nodes").size;
  const { membership } = cluster;
  const details = isSingleNode()
    ? [
        t(nodeCount === 1 ? "nodes.one" : "nodes.n", { n: nodeCount }),
        vms.length ? runningText(vms, "vms.running") : t("empty.vms"),
      ]
    : [
        t("quorum.chip", { reached: membership.voters_reached, voters: membership.voters }),
        membership.leader && t("quorum.chip.leads", { name: membership.leader }),
      ];
  const text = [word, ...details].join();
  if (link.dataset.text === text) return;
  link.dataset.text = text;
  const separator = (style) => h("span", { class: `sep ${style}` }, hidden(", "));
  link.replaceChildren(
    shape(kind),
    h("b", {}, word),
    separator("x1"),
    h("span", { class: "x1" }, details[0]),
    ...(details[1] ? [separator("x2"), h("span", { class: "x2" }, details[1])] : []),
  );
}
