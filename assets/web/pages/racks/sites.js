// All sites with their racks, and the page of one site.
import { members } from "../../cluster_state.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { detail, moreMenu } from "../../components/lists/entry_lines.js";
import { compare } from "../../components/lists/table.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { loadState, rowsOf, watch } from "../../store.js";
import { impactSection } from "./failure_impact.js";
import { addRack, addSite, siteItems } from "./rack_dialogs.js";
import { rackPicture } from "./rack_drawing.js";
import {
  addButton,
  deviceState,
  mayAdd,
  moduleNote,
  moduleRefusal,
  NODE_STATES,
  positionText,
  racksTab,
  redrawing,
  siteAddress,
} from "./rack_frame.js";

const LISTS = ["sites", "racks", "devices"];
const MAX_NAMES = 10;

const all = (list) => [...rowsOf(list).values()];
const isLoaded = () => LISTS.every((list) => loadState(list).loaded);

/** An element that shows `build()` once the lists are loaded, and follows them. Returns {element, end()}. */
function layoutView(build) {
  const [error, content] = [errorBox(), h("div", { class: "sections page-notes" })];
  const drawContent = redrawing(
    content,
    () => [isLoaded(), LISTS.map(all), all("devices").map(deviceState), members().map((member) => member.name)],
    () => (isLoaded() ? build() : [h("p", { class: "muted module-loading" }, t("loading"))]),
  );
  function draw() {
    const problem = LISTS.map((list) => loadState(list).problem).find(Boolean);
    if (problem) error.show(problem);
    else error.clear();
    content.hidden = Boolean(problem) && !isLoaded();
    drawContent();
  }
  const stops = [
    ...[...LISTS, "modules"].map((list) => watch(list, draw)),
    ...NODE_STATES.map((subscribe) => subscribe(draw)),
  ];
  draw();
  return { element: h("div", {}, error.box, content), end: () => stops.forEach((stop) => stop()) };
}

function rackTile(rack, devices = []) {
  const away = devices.filter((device) => deviceState(device) === "away").length;
  const text = h(
    "div",
    {},
    h("p", { class: "strong" }, rack.name),
    h("p", { class: "muted" }, t("dcim.count.free", { n: number(rack.free_units), all: number(rack.units) })),
    h("p", { class: "muted" }, t("dcim.count.devices", { n: number(rack.devices) })),
    h("p", { class: "muted" }, t("dcim.count.nodes", { n: number(rack.nodes) })),
    away > 0 && stateMark("away", t("dcim.count.away", { n: number(away) })),
  );
  const props = { class: "rack-tile", href: to("racks", rack.id), "data-key": rack.id };
  return h("li", {}, h("a", props, rackPicture(rack, devices), text));
}

/** The racks of a site, by room and row. */
function rackRows(site, devicesByRack = Map.groupBy(all("devices"), (device) => device.rack_id)) {
  const racks = all("racks")
    .filter((rack) => rack.site_id === site.id)
    .sort((a, b) => compare(a.room, b.room) || compare(a.row, b.row) || compare(a.name, b.name));
  if (!racks.length) return [h("p", { class: "muted pad" }, t("dcim.site.empty"))];
  return [...Map.groupBy(racks, positionText)].flatMap(([position, row]) => [
    position && h("h3", { class: "pad secondary" }, position),
    h("ul", { class: "rack-tiles" }, row.map((rack) => rackTile(rack, devicesByRack.get(rack.id)))),
  ]);
}

const siteButtons = (site) => [addButton("rack-add", () => addRack(site.name)), moreMenu(site.name, siteItems(site))];
const siteDetails = (site) =>
  (site.address || site.description) && h("div", { class: "pad" }, detail(site.address, site.description));

function siteSection(site, devicesByRack) {
  const title = h("h2", { class: "clip" }, h("a", { class: "link", href: siteAddress(site.id) }, site.name));
  const head = h("div", { class: "section-head" }, title, h("div", { class: "btns" }, siteButtons(site)));
  return h("section", { class: "section site" }, head, siteDetails(site), rackRows(site, devicesByRack));
}

function unplacedNote() {
  const placed = new Set(all("devices").map((device) => device.node));
  const names = members().flatMap(({ name }) => (placed.has(name) ? [] : name));
  const shown = `${names.sort(compare).slice(0, MAX_NAMES).join(", ")}${names.length > MAX_NAMES ? ", …" : ""}`;
  return names.length > 0 && statusNote("unknown", t("dcim.unplaced", { names: shown }), t("dcim.unplaced.say"));
}

function allSites() {
  const sites = all("sites").sort((a, b) => compare(a.name, b.name));
  if (!sites.length) {
    const buttons = h("div", { class: "btns" }, addButton("rack-add", () => addRack()), addButton("site-add", addSite));
    const text = h("p", {}, withDocumentation(t("dcim.none.say"), "operate/dcim"));
    return [moduleNote(), h("div", { class: "empty" }, h("h2", {}, t("dcim.none")), text, buttons)];
  }
  const devicesByRack = Map.groupBy(all("devices"), (device) => device.rack_id);
  return [
    moduleNote(),
    !moduleRefusal() && unplacedNote(),
    sites.map((site) => siteSection(site, devicesByRack)),
    h("div", { class: "btns" }, addButton("site-add", addSite)),
  ];
}

/** The page of all sites. */
export const sitesPage = () => ({
  ...racksTab("", () => [layoutView(allSites)]),
  create: () => mayAdd() && addRack(rowsOf("sites").size === 1 ? all("sites")[0].name : ""),
});

/** The page of the site with this ID. */
export function sitePage(id) {
  const site = () => rowsOf("sites").get(id);
  const impact = impactSection(id, site()?.name ?? t("field.rack-site"));
  const view = layoutView(() => {
    dispatchEvent(new Event("crumbs"));
    impact.element.hidden = !site();
    if (!site()) return [h("h1", {}, t("gone"))];
    const buttons = h("div", { class: "btns end" }, siteButtons(site()));
    const head = h("div", { class: "head" }, h("h1", {}, site().name), buttons);
    const title = h("div", { class: "section-head" }, h("h2", {}, t("place.racks")));
    return [head, moduleNote(), siteDetails(site()), h("section", { class: "section" }, title, rackRows(site()))];
  });
  return {
    element: h("div", { class: "page two-columns" }, view.element, impact.element),
    create: () => site() && mayAdd() && addRack(site().name),
    crumbs: () => [
      [t("place.racks"), to("racks")],
      [site()?.name ?? t("field.rack-site"), ""],
    ],
    close: () => go(to("racks")),
    end: () => [view, impact].forEach((part) => part.end()),
  };
}
