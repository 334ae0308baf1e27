// The wizard's step for a whole host: its VMs to tick, and the networks and pools for all of them.
import { h } from "../../components/dom.js";
import { equivalents } from "../../components/forms/cli_and_rest.js";
import { checkbox, labelled, selectInput, textInput } from "../../components/forms/fields.js";
import { form } from "../../components/forms/form.js";
import { detail, tag } from "../../components/lists/entry_lines.js";
import { statusNote } from "../../components/status_note.js";
import { send } from "../../http.js";
import { bytes, errorText, number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { inGroup, networkChoices, poolFields } from "./import_choices.js";
import { remarkLines } from "./import_frame.js";
import { previewParts } from "./import_preview.js";
import { PRESETS, closedNote, vmRow, vmTable } from "./import_table.js";
import { step } from "./wizard_step.js";

/** Read the VMs of a host. */
export const scanHost = ({ parallel, bandwidth_mib_s, ...body }) => send("POST", "/v1/import-hosts/scan", body);

const sum = (list, sizeOf) => list.reduce((total, item) => total + sizeOf(item), 0);
const disksOf = (vms) => vms.flatMap((vm) => vm.preview?.disks ?? []);
const diskBytes = (vms) => bytes(sum(disksOf(vms), (disk) => disk.size_bytes));
const networksOf = (vms) => [...new Set(vms.flatMap((vm) => vm.preview?.interfaces ?? []).map((nic) => nic.source_network))];

/** Whether an interface gets a free address, and so may lack the one that is set in the guest. */
const getsFreeAddress = (nic) =>
  nic.addresses.every((address) => address.includes(":")) && [...rowsOf("networks").values()].some(({ name, cidr }) => name === nic.network && cidr);

/** The row of one VM. `show(vm)` gives it a newer answer, and keeps what the user has typed. */
function vmLine(first) {
  const label = checkbox(h("b", { class: "strong" }, [...new Set([first.id, first.source_name])].join(" ")), {});
  const name = textInput("vm-name", { placeholder: first.name });
  const labelOf = (key) => ({ "aria-label": `${t(key)}: ${first.source_name}` });
  const addresses = textInput("vm-addresses", labelOf("import.host.addresses"));
  const presetText = (preset) => t(preset ? `option.${preset}` : "import.host.same-firewall");
  const firewall = selectInput("vm-firewall", ["", ...PRESETS], presetText, labelOf("field.default-firewall"));
  const [addressNote, firewallNote] = [h("div"), h("div")];
  const [marks, facts, preview] = [h("span"), h("div"), h("div", { class: "import-preview" })];
  const [box, summary] = [label.querySelector("input"), h("summary")];
  const more = h("details", {}, summary, h("div", { class: "import-preview" }, labelled(t("import.host.name"), name)), preview);
  const content = h("div", { class: "grow" }, h("div", { class: "name" }, label, marks), facts, more);
  const line = {
    element: vmRow(h("div", { class: "entry-line" }, content), [addresses, addressNote], [firewall, firewallNote]),
    box,
    entry: () => [first.id, name.value.trim()].filter(Boolean).join("="),
    addresses: () => (addresses.value.match(/[^\s,]+/g) ?? []).map((address) => `${first.id}=${address}`),
    firewalls: () => [firewall.firstChild.value].filter(Boolean).map((preset) => `${first.id}=${preset}`),
    show(vm) {
      const found = vm.preview;
      line.vm = vm;
      box.disabled = more.hidden = addresses.hidden = firewall.hidden = !["ready", "refused"].includes(vm.state);
      box.checked &&= !box.disabled;
      marks.replaceChildren(vm.vm ? tag(t(`import.host.${vm.state}`)) : found?.is_running ? tag(t("import.host.runs")) : "");
      const networks = networksOf([vm]).join(", ");
      const parts = [
        found && detail(`${found.vcpu} vCPU`, bytes(found.memory_bytes), t("import.host.disks", { size: diskBytes([vm]) }), networks),
        found?.kept.notes && detail(found.kept.notes.slice(0, 200)),
        vm.problem && problemNote(vm),
      ];
      facts.replaceChildren(...parts.filter(Boolean));
      const nics = (!box.disabled && found?.interfaces) || [];
      const isSearched = found?.remarks.some(({ code }) => code.includes("--no-keep-interface-names"));
      addresses.placeholder = nics.flatMap((nic) => nic.addresses).join(", ");
      addressNote.replaceChildren(nics.some(getsFreeAddress) ? statusNote("attn", "", t(isSearched ? "import.searched" : "import.unconfirmed")) : "");
      const { firewall: preset, accepts_connections: accepts } = (!box.disabled && found?.summary) || {};
      firewallNote.replaceChildren(preset ? (accepts ? (firewall.firstChild.value ? "" : detail(presetText(preset))) : closedNote()) : "");
      summary.textContent = t("import.host.details", { n: found?.remarks.length ?? 0 });
      preview.replaceChildren(...(found ? previewParts({ ...found, is_running: false }) : []));
    },
  };
  line.show(first);
  return line;
}

const problemNote = ({ state, problem }) =>
  problem.code === "network-missing"
    ? h("p", {}, t("import.host.needs-network"))
    : statusNote(state === "refused" ? "attn" : "fault", errorText(problem));

/** The form for all VMs. `values(chosen)` maps only what the chosen ones have. */
function commonChoices(schema, vms) {
  const [networks, storages] = [networksOf(vms).sort(), poolFields(disksOf(vms), t("import.pools"))];
  const choices = networkChoices(t("import.host.same-name"));
  const network = (name) => inGroup(t("import.networks"), "network", "import-network", { choices, labelText: name });
  const overrides = {
    ...Object.fromEntries(networks.map((name, n) => [`network${n}`, network(name)])),
    pool: { "x-form": { group: t("import.pools"), hint: "import-pool", empty: "vm-defaults.pool" } },
    ...Object.fromEntries(storages.fields),
    firewall: inGroup(t("import.networks"), "default-firewall", "firewall"),
    keep_interface_names: inGroup(t("import.networks"), "import-names"),
    protect: inGroup("place", "default-protection", "default-protection", { hasAutomatic: true, default: "" }),
    project: inGroup("place"),
    node: inGroup("place"),
    parallel: inGroup("place", "import-parallel"),
    bandwidth_mib_s: inGroup("place", "import-bandwidth", "import-each-bandwidth"),
  };
  const fields = form(schema, { groups: [], folded: ["place"], only: Object.keys(overrides), overrides });

  function values(chosen) {
    const all = fields.values();
    const used = (pairs, names) => pairs.filter((pair) => names.includes(pair.replace(/=[^=]*$/, "")));
    const pairs = networks.flatMap((name, n) => (all[`network${n}`] ? `${name}=${all[`network${n}`]}` : []));
    return {
      ...Object.fromEntries(Object.entries(all).filter(([name]) => name in schema.properties)),
      networks: used(pairs, networksOf(chosen)),
      pools: used(storages.pairs(all), disksOf(chosen).map((disk) => disk.source_storage)),
    };
  }

  return { ...fields, values };
}

/** The step for the first `scan` of a host. Only what was previewed can begin. */
export function hostStep(definition, source, scan, back) {
  const lines = new Map(scan.items.map((vm) => [vm.id, vmLine(vm)]));
  const choices = commonChoices(definition.schema, scan.items);
  const equivalent = equivalents(definition);
  const open = () => [...lines.values()].filter(({ box }) => !box.disabled);
  const ticked = () => open().filter(({ box }) => box.checked);
  const settingsOf = (line) => JSON.stringify([choices.values([line.vm]), line.entry(), line.addresses(), line.firewalls()]);
  const previewed = new Map([...lines.values()].map((line) => [line, settingsOf(line)]));
  const isReady = () => ticked().every((line) => line.vm.state === "ready" && previewed.get(line) === settingsOf(line));
  const all = checkbox(t("import.host.all"), {
    oninput: ({ target }) => open().forEach(({ box }) => (box.checked = target.checked)),
  });
  const list = vmTable([...lines.values()].map((line) => line.element));
  const unused = h("div", { hidden: true });
  const { element, update } = step({
    title: t("import.step.host"),
    content: [choices.element, h("div", { class: "import-preview" }, lines.size ? [all, list] : t("import.host.empty"), unused), equivalent.element],
    leave: h("button", { type: "button", class: "btn", onclick: back }, t("import.back")),
    texts: () => [t(isReady() ? "import.start" : "import.check"), total(ticked().map((line) => line.vm))],
    showErrors: choices.showErrors,
    action,
  });

  function body() {
    const chosen = ticked();
    const own = { vms: chosen.map((line) => line.entry()), addresses: chosen.flatMap((line) => line.addresses()) };
    const firewalls = chosen.flatMap((line) => line.firewalls());
    const values = { ...source, ...own, firewalls, ...choices.values(chosen.map((line) => line.vm)) };
    return Object.fromEntries(Object.entries(values).filter(([, value]) => value?.length !== 0));
  }

  async function action(status) {
    if (!ticked().length) throw new Error(t("import.host.none"));
    status.textContent = t("import.reading");
    const starts = isReady();
    const { items, remarks = [] } = await (starts ? send(definition.method, definition.path, body()) : scanHost(body()));
    for (const [vm, line] of items.map((vm) => [vm, lines.get(vm.id)])) {
      line.show({ ...vm, preview: vm.preview ?? line.vm.preview });
      previewed.set(line, settingsOf(line));
    }
    unused.hidden = !remarks.length;
    unused.replaceChildren(statusNote("attn", t("import.host.unused"), "", remarkLines(remarks)));
    const names = items.flatMap((vm) => (vm.problem ? vm.source_name : [])).join(", ");
    if (names) throw new Error(t(starts ? "import.host.not-begun" : "import.host.not-ready", { names }));
    if (starts && unused.hidden && element.isConnected) go(to("machines", "imports"));
  }

  function showChoices() {
    all.querySelector("input").checked = open().length > 0 && ticked().length === open().length;
    equivalent.show(body(), definition.schema.properties, "");
    update();
  }

  element.addEventListener("input", showChoices);
  showChoices();
  return { element };
}

function total(vms) {
  const memory = bytes(sum(vms, (vm) => vm.preview?.memory_bytes ?? 0));
  return vms.length ? t("import.host.total", { n: number(vms.length), memory, size: diskBytes(vms) }) : "";
}
