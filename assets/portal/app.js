// The tenant portal: decides between the sign-in and the pages, and draws the frame around them.
import { brandMark, brandName, loadBrand, supportLine } from "./brand.js";
import { h, icon, loadIcons } from "./components/dom.js";
import { applyStoredTheme, languageAndTheme } from "./components/frame/appearance.js";
import { emptyState, linkButton } from "./components/parts.js";
import { statusNote } from "./components/status_note.js";
import { currentUser, loadUser, setConfirmation } from "./http.js";
import { t } from "./i18n.js";
import { poll, redrawing } from "./live.js";
import { accountPage } from "./pages/account/account.js";
import { confirmIdentity } from "./pages/account/confirmation.js";
import { activityPage } from "./pages/activity.js";
import { availabilityPage } from "./pages/availability.js";
import { backupsPage } from "./pages/backups.js";
import { createPage } from "./pages/create.js";
import { maintenanceNotes } from "./pages/maintenance.js";
import { networksPage } from "./pages/networks.js";
import { quotaPage } from "./pages/quota.js";
import { isLinkOpen, requiredFactorPage, signInPage, takeLink } from "./pages/sign_in.js";
import { vmPage } from "./pages/vm/vm.js";
import { vmsPage } from "./pages/vms.js";
import { currentPlace, to } from "./router.js";

// The pages in the navigation, by the first part of their address. `draw` gets the other parts.
const PLACES = {
  vms: { icon: "machines", draw: (vm, tab) => (vm ? vmPage(vm, tab) : vmsPage()) },
  backups: { icon: "backups", draw: backupsPage },
  networks: { icon: "network", draw: networksPage },
  activity: { icon: "events", draw: activityPage },
  quota: { icon: "overview", draw: quotaPage },
  account: { icon: "key", draw: accountPage },
};
const root = document.getElementById("root");

function navigation(current) {
  const link = ([name, place]) =>
    h("a", { href: to(name), "aria-current": name === current && "page" }, icon(place.icon), t(`place.${name}`));
  return h("nav", { class: "places", "aria-label": t("navigation") }, Object.entries(PLACES).map(link));
}

function suspensionNote() {
  const { suspended, suspension_reason: reason } = currentUser();
  const why = reason && h("p", {}, t("suspended.why", { reason }));
  return suspended && statusNote("attn", t("suspended.customer"), t("suspended.customer.say"), why, supportLine());
}

function content(name, parts) {
  if (name === "create") return createPage();
  if (name === "availability") return availabilityPage();
  if (Object.hasOwn(PLACES, name)) return PLACES[name].draw(...parts);
  return [h("h1", {}, t("not-found")), emptyState("search", t("not-found.title"), t("not-found.say"), linkButton(t("vms.all"), to("vms")))];
}

function frame(name, parts) {
  const outdated = h("div", { class: "outdated", role: "status" });
  const showOutdated = redrawing(outdated, (isOutdated) => isOutdated && statusNote("attn", t("outdated"), t("outdated.say")));
  const main = h("main", { tabindex: -1 }, outdated, suspensionNote(), name === "vms" && maintenanceNotes(), content(name, parts));
  const skip = h("button", { type: "button", class: "skip btn", onclick: () => main.focus() }, t("skip"));
  const header = h(
    "header",
    { class: "top" },
    skip,
    h("a", { class: "brand", href: to("vms") }, brandMark()),
    navigation({ create: "vms", availability: "activity" }[name] ?? name),
    h("div", { class: "tools" }, h("span", { class: "clip" }, currentUser().customer), languageAndTheme()),
  );
  // A suspension changes what each page offers, and another tab may have signed another user in.
  const rights = (user) => JSON.stringify(user, ["id", "role", "self_service", "suspended", "must_enable_second_factor"]);
  const drawnRights = rights(currentUser());
  const show = (user) => (rights(user) === drawnRights ? showOutdated(user.outdated) : draw());
  poll(header, { load: loadUser, show, fail: ({ status }) => status >= 500 && showOutdated(true) });
  return [header, main, h("footer", { class: "bottom" }, supportLine())];
}

/** The parts of the address. One that is not valid percent-encoding is no page. */
function pathParts() {
  try {
    return currentPlace().path;
  } catch {
    return ["not-found"];
  }
}

function draw(notice = "") {
  for (const box of document.querySelectorAll("dialog")) box.close();
  takeLink(pathParts());
  const [name = "vms", ...parts] = pathParts();
  const user = currentUser();
  const isEntering = !user || isLinkOpen();
  if (isEntering) root.replaceChildren(signInPage(draw, notice));
  else if (user.must_enable_second_factor) root.replaceChildren(requiredFactorPage(draw));
  else root.replaceChildren(...frame(name, parts));
  document.title = [root.querySelector("h1")?.textContent, brandName()].filter(Boolean).join(" · ");
  root.querySelector("input[autofocus], main[tabindex]")?.focus({ preventScroll: true });
  scrollTo(0, 0);
}

applyStoredTheme();
loadIcons();
setConfirmation(confirmIdentity);
const [, startProblem] = await Promise.all([loadBrand(), loadUser().then(() => null, (problem) => problem)]);
addEventListener("hashchange", () => draw());
addEventListener("language", () => draw());
addEventListener("signed-out", ({ detail }) => {
  for (const note of document.querySelectorAll(".toast")) note.remove(); // they name the VMs of who has left
  draw(detail.isExpired ? t("sign-in.expired") : "");
});
draw(startProblem?.message);
