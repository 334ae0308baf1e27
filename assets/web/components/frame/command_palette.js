// Search for VMs, nodes, tags, customers, actions and pages (Ctrl+K).
import { readOnlyReason } from "../../cluster_state.js";
import { t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { mayOpenForm } from "../../permissions.js";
import { go, to } from "../../router.js";
import { loadState, rowsOf, watch } from "../../store.js";
import { h, icon } from "../dom.js";
import { dialog } from "../forms/dialog.js";
import { loadFailure } from "../module_placeholder.js";
import { nodeState, stateMark, vmMark } from "../status.js";
import { hasAllWords, usualAddress } from "./search_words.js";

const MAX_RESULTS = 8;
const TYPING_PAUSE_MS = 150;
const actions = lazyModule("pages/palette_actions.js");

// Other objects with a name: list, page, icon.
const RESOURCES = [
  ["images", "images", "images"],
  ["networks", "network", "network"],
  ["pools", "storage", "storage"],
];

const findResources = (query) =>
  RESOURCES.flatMap(([kind, page, iconName]) =>
    [...rowsOf(kind).values()]
      .filter((row) => query && row.name.toLowerCase().includes(query) && mayOpenForm(to(page, row.id)))
      .slice(0, MAX_RESULTS)
      .map((row) => ({
        mark: icon(iconName),
        text: row.name,
        detail: "",
        end: t(`place.${page}`),
        address: to(page, row.id),
      })),
  );

/**
 * VMs by name, address, MAC address or external ID. Those with exactly this name or ID come first, since few are
 * shown. `further`: VMs that the server has found, which the list may not have yet.
 */
function findVms(query, further = []) {
  const address = usualAddress(query);
  const valuesOf = (vm) => [vm.name, vm.external_id, vm.addresses, vm.macs].flat().map((text) => text?.toLowerCase());
  const isExact = (vm) => query !== "" && (vm.id === query || valuesOf(vm).some((value) => value && [query, address].includes(value)));
  const missing = new Map(further.filter(({ id }) => !rowsOf("vms").has(id)).map((vm) => [vm.id, vm]));
  const vms = [...rowsOf("vms").values(), ...missing.values()];
  return [...vms.filter(isExact), ...vms.filter((vm) => !isExact(vm) && valuesOf(vm).join(" ").includes(query))];
}

/** A page is {icon, name} with `address` or `action`. Its English `id` and `words` are found in each language. */
const findPages = (query, pages) =>
  pages
    .filter((page) => !page.address || mayOpenForm(page.address))
    .filter((page) => hasAllWords(`${page.name} ${page.id ?? ""} ${page.words ?? ""}`, query))
    .map(({ icon: iconName, name, parent = "", address, action, isWrite }) => ({
      mark: icon(iconName),
      text: name,
      detail: "",
      end: parent,
      address,
      action,
      isWrite,
    }));

/** `found`: what the server has answered for `query`. */
function findEntries(query, pages, found) {
  const [vms, address] = [findVms(query, found.vms), usualAddress(query)];
  const nodes = [...rowsOf("nodes").values()].filter(
    (node) =>
      (query && `${node.name} ${node.hostname} ${node.addresses?.join(" ")}`.toLowerCase().includes(query)) ||
      (address && node.addresses?.includes(address)),
  );
  const lines = nodes
    .slice(0, MAX_RESULTS)
    .map((node) => ({
      mark: stateMark(nodeState(node)),
      text: node.name,
      detail: node.addresses?.[0] ?? "",
      end: t("col.node"),
      address: to("nodes", node.name),
    }));
  lines.push(
    ...vms
      .slice(0, MAX_RESULTS)
      .map((vm) => ({
        mark: vmMark(vm),
        text: vm.name,
        detail: vm.addresses?.[0] ?? "",
        end: vm.node,
        address: to("machines", vm.id),
      })),
    ...findResources(query),
    ...findPages(query, [...pages, ...(actions.exports?.furtherPages(query) ?? [])]),
    ...(actions.exports?.findGroups(query, found) ?? []),
    ...(actions.exports?.findActions(query, MAX_RESULTS) ?? []),
  );
  return lines;
}

/** Open the palette. `pages`: {icon, name, address}. */
export function openPalette(pages) {
  let lines = [];
  let active = 0;
  let [found, askTimer] = [{}, 0];
  const query = () => input.value.trim().toLowerCase();
  const list = h("ul", { role: "listbox", id: "palette-list", "aria-label": t("palette.results") });
  const input = h("input", {
    class: "input",
    role: "combobox",
    "aria-label": t("search"),
    "aria-expanded": "true",
    "aria-controls": "palette-list",
    autocomplete: "off",
    placeholder: t("palette.hint"),
    oninput: search,
    onkeydown: keys,
  });
  const readOnlyNote = h("p", { class: "read-only-note", id: "palette-stuck", role: "status", hidden: true });
  const noResults = h("p", { class: "no-results", role: "status", hidden: true }, t("palette.none"));
  const searchRow = h("div", { class: "search-row" }, icon("search"), input);
  const box = dialog(t("search"), [searchRow, readOnlyNote, list, noResults], [], { wide: "palette" });
  function search() {
    found = {};
    lines = findEntries(query(), pages, found);
    active = 0;
    draw();
    clearTimeout(askTimer);
    askTimer = setTimeout(askServer, TYPING_PAUSE_MS);
  }
  async function askServer() {
    const asked = query();
    const answer = box.open && (await actions.exports?.askServer(asked, usualAddress(asked)));
    if (!answer || asked !== query()) return;
    found = answer;
    addLines();
  }
  function draw() {
    const why = readOnlyReason();
    readOnlyNote.hidden = !why || !lines.some((line) => line.isWrite);
    readOnlyNote.textContent = why && `${why} ${t("palette.stuck")}`;
    list.replaceChildren(
      ...lines.map((line, n) =>
        h(
          "li",
          {
            role: "option",
            id: `palette-${n}`,
            "aria-selected": String(n === active),
            "aria-disabled": why && line.isWrite ? "true" : null,
            "aria-describedby": why && line.isWrite ? "palette-stuck" : null,
            onclick: () => choose(n),
          },
          line.mark,
          h(
            "span",
            {},
            h("b", { class: "strong" }, line.text),
            line.target && h("span", { class: "muted" }, ` ${line.target}`),
          ),
          h("span", { class: "muted" }, line.detail),
          h("span", { class: "end" }, why && line.isWrite ? t("palette.not-now") : line.end),
        ),
      ),
    );
    list.children[active]?.scrollIntoView({ block: "nearest" });
    noResults.hidden = lines.length > 0;
    lines.length
      ? input.setAttribute("aria-activedescendant", `palette-${active}`)
      : input.removeAttribute("aria-activedescendant");
  }
  function keys(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step && lines.length) {
      event.preventDefault();
      active = (active + step + lines.length) % lines.length;
      draw();
    } else if (event.key === "Enter") {
      // Otherwise the same key presses the button of the dialog that opens.
      event.preventDefault();
      choose(active);
    }
  }
  function choose(n) {
    if (!lines[n]) return;
    if (lines[n].isWrite && readOnlyReason()) return;
    box.close();
    lines[n].action ? lines[n].action() : go(lines[n].address);
  }
  // Actions and lists arrive between the other lines. The selection stays on its line, so that Enter does what it
  // showed.
  function addLines() {
    const keyOf = (line) => line && (line.address ?? `${line.text} ${line.target}`);
    const selected = keyOf(lines[active]);
    lines = findEntries(query(), pages, found);
    active = Math.max(0, lines.map(keyOf).indexOf(selected));
    draw();
  }
  // Lists that the open page does not need, or that are still on their way.
  for (const kind of ["vms", "nodes", ...RESOURCES.map(([name]) => name)]) {
    const { loaded, partial, stale } = loadState(kind);
    if (loaded && !partial && !stale) continue;
    box.addEventListener("close", watch(kind, addLines));
  }
  search();
  input.focus();
  // The palette does not wait for them, or the first letters typed would be taken for shortcuts.
  function addLateLines() {
    addLines();
    askServer();
  }
  if (!actions.exports) actions.load().then(addLateLines, () => noResults.after(loadFailure()));
}
