// The list of the customer's VMs.
import { h, icon } from "../components/dom.js";
import { textInput } from "../components/forms/fields.js";
import { pagedList } from "../components/paged_list.js";
import { copyable, emptyState, isChanging, linkButton, pageHead, sizeText, vmBadge } from "../components/parts.js";
import { currentUser } from "../http.js";
import { t } from "../i18n.js";
import { live, refreshAll } from "../live.js";
import { operationTitle } from "../operations.js";
import { mayChange } from "../permissions.js";
import { currentPlace, setQuery, to } from "../router.js";

const SEARCH_DELAY_MS = 250;
const FEW_VMS = 6; // need no search

function vmTile(vm) {
  return h(
    "li",
    { class: "card vm-tile", "data-key": vm.id },
    h("div", { class: "vm-tile-head" }, h("h2", {}, h("a", { href: to("vms", vm.id) }, vm.name)), vmBadge(vm)),
    h("p", { class: "details" }, sizeText(vm)),
    h("p", { class: "details" }, vm.operation ? operationTitle(vm.operation) : vm.image),
    vm.addresses.length > 0 && copyable(vm.addresses[0]),
  );
}

export function vmsPage() {
  const list = pagedList("/v1/vms");
  const mayCreate = mayChange() && currentUser().self_service;
  const createButton = mayCreate && linkButton([icon("plus"), t("create.title")], to("create"), "primary");
  const search = textInput("search", {
    type: "search",
    class: "input search",
    placeholder: t("vms.search"),
    "aria-label": t("vms.search"),
    value: currentPlace().query.get("search") ?? "",
    hidden: true,
  });
  let timer = 0;
  search.addEventListener("input", () => {
    setQuery({ search: search.value });
    clearTimeout(timer);
    timer = setTimeout(refreshAll, SEARCH_DELAY_MS);
  });

  async function load() {
    const text = search.value.trim();
    return { ...(await list.load({ search: text })), text };
  }

  function draw(vms) {
    if (vms.text || vms.items.length > FEW_VMS) search.hidden = false;
    if (vms.items.length) return [h("ul", { class: "vm-tiles" }, vms.items.map(vmTile)), list.moreButton(vms)];
    if (vms.text) return emptyState("search", t("vms.no-match", vms), t("vms.no-match.say"));
    return emptyState("machines", t("vms.none"), t(mayCreate ? "vms.none.create" : "vms.none.wait"));
  }

  return [pageHead(t("vms.title"), createButton), search, live(load, draw, (vms) => vms.items.some(isChanging))];
}
