// Builds the frame around all pages, and shows the page of the current address in it.
// A page is {element, crumbs()}, and may have {table, create, stay(name, rest), close(), end()}.
import { servingCenter, startClusterUpdates, stopClusterUpdates, watchCluster } from "./cluster_state.js";
import { h, loadIcons } from "./components/dom.js";
import { ATTENTION_LISTS } from "./attention.js";
import { applyStoredTheme, languageAndTheme } from "./components/frame/appearance.js";
import { backupBanners } from "./components/frame/backup_banners.js";
import { updateFailoverBanner } from "./components/frame/failover_banner.js";
import { updateIncidentBanner } from "./components/frame/incident_banner.js";
import { operationsDrawer } from "./components/frame/operations_drawer.js";
import { markCurrentPage, sidebar, updateSidebar } from "./components/frame/sidebar.js";
import { updateStatusBanner } from "./components/frame/status_banner.js";
import { showCrumbs, topBar, updateClusterStatus } from "./components/frame/top_bar.js";
import { modulePlaceholder } from "./components/module_placeholder.js";
import { updateProgress } from "./components/progress.js";
import { updateWriteButtons } from "./components/write_buttons.js";
import { currentUser, refreshRole } from "./http.js";
import { t } from "./i18n.js";
import { hasPage, isAllowed, seesCluster, showProject } from "./permissions.js";
import { handleKey, showKeyboardHelp } from "./keyboard.js";
import { entryCrumbs, entryOf } from "./navigation.js";
import { movedAddress } from "./old_addresses.js";
import { findRoute } from "./pages/routes.js";
import { signInPage } from "./pages/sign_in.js";
import { currentPlace, go, to } from "./router.js";
import { connect, disconnect, stream, watch, watchStream } from "./store.js";

const LISTS_SHOWN = [...ATTENTION_LISTS, "firstCustomer"];
const ROLE_TABLES = ["access_grant", "user_group"];
const RETRY_MS = 2000;
const root = document.getElementById("root");
let page = null;
let pageName = "";
let pageKind = ""; // a page can stay only for an address that leads to the same kind of page
let frame = null;

function skipLink(main) {
  const focusMain = (event) => {
    event.preventDefault();
    main.focus();
  };
  const link = h("a", { class: "skip", href: location.hash, onclick: focusMain }, t("skip"));
  return h("nav", { "aria-label": t("skip") }, link);
}

function buildFrame() {
  const drawer = operationsDrawer();
  const [statusBanner, incidentBanner, failoverBanner] = [h("div"), h("div"), h("div", { class: "failover-banner" })];
  const backups = backupBanners();
  const banners = h("div", { class: "banners", role: "status" }, statusBanner, incidentBanner, failoverBanner, backups.element);
  const main = h("main", { class: "main", id: "main", tabindex: "-1" });
  const side = sidebar();
  const top = topBar(() => showKeyboardHelp(page));
  root.replaceChildren(skipLink(main), h("div", { class: "app" }, side, top, banners, main, drawer.element));
  const draw = () => {
    updateSidebar(side);
    updateStatusBanner(statusBanner);
    if (!seesCluster()) return;
    updateClusterStatus(top);
    updateIncidentBanner(incidentBanner, side);
    updateFailoverBanner(failoverBanner);
  };
  let nextDraw = 0;
  const drawSoon = () => {
    nextDraw ||= requestAnimationFrame(() => {
      nextDraw = 0;
      draw();
    });
  };
  const drawWithCrumbs = () => {
    drawSoon();
    if (page) showPlace(pageName);
  };
  const stops = [
    drawer.end,
    backups.end,
    updateWriteButtons(),
    updateProgress(),
    watchStream((type, data) => mayChangeRoles(type, data) && followRoles()),
    watchCluster(drawWithCrumbs),
    ...LISTS_SHOWN.map((kind) => watch(kind, drawSoon)),
    watchStream((type) => (type === "connection" ? drawWithCrumbs() : drawSoon())),
  ];
  const clock = setInterval(drawSoon, 1000);
  const end = () => {
    stops.forEach((stop) => stop());
    clearInterval(clock);
    cancelAnimationFrame(nextDraw);
  };
  frame = { main, side, top, end };
  draw();
}

function followRoles() {
  const sawCluster = seesCluster();
  refreshRole().then(
    (hasChanged) => hasChanged && (sawCluster && seesCluster() ? rebuild() : changeUser()),
    () => {},
  );
}

// The stream of a user ends with the last grant.
const mayChangeRoles = (type, data) =>
  type === "change" ? data.tables.some((table) => ROLE_TABLES.includes(table)) : !stream.live && !seesCluster();

function showPage() {
  if (!currentUser()) return showSignIn();
  // Which pages this user has depends on the projects.
  if (!seesCluster() && !currentUser().access) return refreshRole().then(showPage, () => setTimeout(showPage, RETRY_MS));
  if (!frame) {
    buildFrame();
    if (isAllowed("event.read")) connect();
    if (seesCluster()) startClusterUpdates();
    followRoles(); // those of a stored session may have changed
  }
  const moved = movedAddress(location.hash);
  if (moved) return go(moved, { replace: true });
  const [name = "overview", ...rest] = currentPlace().path;
  const route = hasPage(location.hash) && findRoute(name, rest);
  if (!route) return go(to("overview"), { replace: true });
  if (route.kind === pageKind && page?.stay?.(name, rest)) return showPlace(name);
  page?.end?.();
  showProject();
  pageName = name;
  pageKind = route.kind;
  page = route.module.exports ? route.build() : loadingPage(name, route.module);
  frame.main.replaceChildren(page.element);
  frame.main.scrollTop = 0;
  showPlace(name);
}

// It is a page like any other, so going elsewhere or signing out ends it, and a late module shows nothing.
function loadingPage(name, module) {
  const title = t(`place.${name}`);
  const heading = h("div", { class: "head" }, h("h1", { class: "same" }, title));
  const { element, end } = modulePlaceholder(module, heading, showPage);
  return { element: h("div", { class: "page" }, element), end, crumbs: () => [[title, to(name)]] };
}

// In the sidebar, the top bar and the window's title.
function showPlace(name) {
  markCurrentPage(frame.side, entryOf(name));
  const crumbs = [...entryCrumbs(name), ...page.crumbs()];
  const scope = seesCluster() && stream.node && t(servingCenter() ? "scope.center" : "scope.node", { name: stream.node });
  document.title = [crumbs.at(-1)[0], scope, "girginosvm"].filter(Boolean).join(" · ");
  showCrumbs(frame.top, scope ? [[scope, to("cluster")], ...crumbs] : crumbs);
}

function closePage() {
  page?.end?.();
  frame?.end();
  showProject();
  page = frame = null;
}

function forgetData() {
  closePage();
  disconnect();
  stopClusterUpdates();
}

function showSignIn() {
  forgetData();
  root.replaceChildren(signInPage(languageAndTheme()));
  root.querySelector("input")?.focus();
}

// A user has signed in or out, in this tab or in another one.
// What a dialog shows, such as a new token, must not stay.
function changeUser() {
  for (const box of document.querySelectorAll("dialog[open]")) box.close();
  forgetData();
  showPage();
}

function rebuild() {
  if (!currentUser()) return showSignIn();
  closePage();
  buildFrame();
  showPage();
}

applyStoredTheme();
loadIcons();
addEventListener("hashchange", showPage);
addEventListener("crumbs", () => frame && page && showPlace(pageName));
addEventListener("language", rebuild);
addEventListener("signed-out", changeUser);
addEventListener("signed-in", changeUser);
addEventListener("keydown", (event) => handleKey(event, page));
showPage();
