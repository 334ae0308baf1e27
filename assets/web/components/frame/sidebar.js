// The navigation beside every page. In a narrow window it is a bar below, with a menu for the rest.
import { alertSummary, attentionItems } from "../../attention.js";
import { cluster, isSingleNode, members, servingCenter } from "../../cluster_state.js";
import { number, t } from "../../i18n.js";
import { seesCluster } from "../../permissions.js";
import { navigation } from "../../navigation.js";
import { to } from "../../router.js";
import { rowsOf, stream } from "../../store.js";
import { h, icon, svg } from "../dom.js";
import { switchLanguage, switchTheme } from "./appearance.js";

function pageLink({ id, icon: iconName, name, address }) {
  const count = h("span", { class: "end" });
  return h("a", { class: "nav-link", href: address, "data-place": id }, icon(iconName), h("span", {}, name), count);
}

function moreMenu(entries) {
  const button = (iconName, text, onclick) =>
    h("li", {}, h("button", { class: "nav-link", type: "button", onclick }, icon(iconName), h("span", {}, text)));
  const list = h(
    "ul",
    { class: "float", id: "more-pages", popover: "auto" },
    entries.map((entry) => h("li", { onclick: () => list.hidePopover() }, pageLink(entry))),
    button("info", t("language.other"), switchLanguage),
    button("theme", t("theme"), switchTheme),
    h("li", {}, h("p", { class: "panel-info" })),
  );
  return h(
    "div",
    { class: "more" },
    h(
      "button",
      { type: "button", class: "nav-link", popovertarget: "more-pages" },
      icon("menu"),
      h("span", {}, t("more")),
    ),
    list,
  );
}

/** The element; `updateSidebar` fills in what changes. */
export function sidebar() {
  const entries = navigation();
  const classes = (entry) => [entry.narrow && "narrow", entry.gap && "gap"].filter(Boolean).join(" ");
  const logo = svg("svg", { "aria-hidden": "true" }, svg("use", { href: "#i-mark" }));
  return h(
    "nav",
    { class: "sidebar", "aria-label": t("places") },
    h("a", { class: "brand", href: to("overview") }, logo, h("span", {}, "girginosvm")),
    h(
      "ul",
      { class: "nav-list" },
      entries.map((entry) => h("li", { class: classes(entry) }, pageLink(entry))),
    ),
    moreMenu(entries.filter((entry) => !entry.narrow)),
    h("p", { class: "panel-info" }),
  );
}

/** List Customers only if a customer exists, or while one of its pages is open. */
function showCustomers(element) {
  const exists = rowsOf("firstCustomer").get("cluster")?.items.length > 0;
  for (const link of element.querySelectorAll('[data-place="customers"]'))
    link.parentElement.hidden = !exists && !link.hasAttribute("aria-current");
}

/** Update the counts, and which panel this is: of which node and cluster, and whether it is a center. */
export function updateSidebar(element) {
  const needs = seesCluster() ? attentionItems(stream.halted).filter((item) => item.kind !== "unknown") : [];
  const counts = {
    machines: rowsOf("vms").size,
    activity: [...rowsOf("operations").values()].filter((operation) => operation.state === "running").length,
    overview: needs.length,
    nodes: members().filter((member) => member.reached === false).length,
  };
  for (const [id, count] of Object.entries(counts)) {
    for (const end of element.querySelectorAll(`[data-place="${id}"] .end`))
      end.textContent = count ? number(count) : "";
  }
  for (const end of element.querySelectorAll('[data-place="overview"] .end'))
    end.classList.toggle("fault", needs.some((item) => item.kind === "fault"));
  for (const end of element.querySelectorAll('[data-place="nodes"] .end')) end.classList.toggle("fault", counts.nodes > 0);
  showCustomers(element);
  const alerts = alertSummary();
  for (const end of element.querySelectorAll('[data-place="alerts"] .end')) {
    end.textContent = alerts.count;
    end.className = `end ${alerts.kind}`;
  }
  const center = servingCenter() ? t("center.word") : "";
  const clusterId = isSingleNode() ? "" : t("cluster.short", { id: cluster.membership.cluster.slice(0, 8) });
  const text = [stream.node, center, clusterId, stream.version].join();
  for (const info of element.querySelectorAll(".panel-info")) {
    if (info.dataset.text === text) continue;
    info.dataset.text = text;
    info.replaceChildren(
      h("b", {}, stream.node),
      center && ` · ${center}`,
      clusterId && h("br"),
      clusterId && h("span", { title: cluster.membership.cluster }, clusterId),
      h("br"),
      stream.version,
    );
  }
}

/** Mark the entry whose page is open. */
export function markCurrentPage(element, id) {
  const mark = (link, isCurrent) =>
    isCurrent ? link.setAttribute("aria-current", "page") : link.removeAttribute("aria-current");
  for (const link of element.querySelectorAll("[data-place]")) mark(link, link.dataset.place === id);
  showCustomers(element);
  // In a narrow window the button of the menu stands for the pages in it.
  mark(element.querySelector(".more > button"), element.querySelector("#more-pages [aria-current]"));
}
