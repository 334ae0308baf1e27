// The start order of a VM: the VMs that it starts after, and those that start after it.
import { h } from "../../components/dom.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { toast } from "../../components/toast.js";
import { loadTexts, number, t } from "../../i18n.js";
import { rowsOf } from "../../store.js";
import { changeButton, described, vmDialog } from "./vm_dialog.js";
import { tabAddress } from "./vm_navigation.js";

await loadTexts("start_order");

const CONDITIONS = ["agent", "tcp", "running"];
const DEFAULTS = { ready: "agent", delay_s: 0, timeout_s: 300 };

const showPort = ({ condition }) =>
  document
    .querySelector("dialog #f-port")
    ?.closest(".row")
    .toggleAttribute("hidden", condition !== "tcp");

/** The VMs that `vm` could start after, as choices. */
function candidates(vm) {
  const others = [...rowsOf("vms").values()].filter((row) => row.ours && row.id !== vm.id && row.customer === vm.customer);
  const label = (row) => (row.project === vm.project ? row.name : `${row.project}/${row.name}`);
  return [["", t("start-order.choose")], ...others.map((row) => [row.id, label(row)])];
}

/** Add a link to `vm`, or change `link`. */
async function edit(vm, link = null) {
  const { ready, delay_s: delay, timeout_s: timeout } = link ?? DEFAULTS;
  const [condition, port] = ready.split(":");
  const field = (name) => described(`start-order.${name}`, `start-order.${name}`);
  const preset = { condition, delay_s: delay, timeout_s: timeout, ...(port && { port: Number(port) }) };
  await vmDialog(vm, "SetStartOrder", link ? "start-order-change" : "start-order-add", {
    words: { other: link?.after },
    fixed: link ? { after: link.after_id } : {},
    extraFields: {
      condition: { choices: CONDITIONS.map((name) => [name, t(`ready.when.${name}`)]), ...field("condition") },
      port: { type: "integer", minimum: 1, maximum: 65535, ...field("port") },
    },
    formOptions: {
      preset,
      only: [...(link ? [] : ["after"]), "condition", "port", "delay_s", "timeout_s"],
      overrides: {
        after: { choices: candidates(vm), ...field("after") },
        delay_s: { ...field("delay"), "x-unit": "" },
        timeout_s: { ...field("limit"), "x-unit": "" },
      },
      onChange: showPort,
    },
    adjust: ({ condition: chosen, port: chosenPort, ...others }) => ({
      ...others,
      ready: chosen === "tcp" ? chosenPort && `tcp:${chosenPort}` : chosen,
    }),
    isReady: (values) => Boolean((link || values.after) && values.ready),
    done: (answer) => toast(t("start-order.saved", { name: vm.name, other: answer.after })),
  });
  showPort(preset);
}

const remove = (vm, link) =>
  vmDialog(vm, "RemoveStartOrder", "start-order-remove", {
    words: { other: link.after },
    fixed: { after: link.after_id },
    done: () => toast(t("start-order.removed", { name: vm.name, other: link.after })),
  });

function terms({ ready, after, delay_s: delay, timeout_s: timeout, missing }) {
  if (missing) return t("start-order.missing");
  const [condition, port] = ready.split(":");
  const parts = [
    t(`ready.until.${condition}`, { other: after, port }),
    delay > 0 && t("start-order.delay", { seconds: number(delay) }),
    t("start-order.limit", { seconds: number(timeout) }),
  ];
  return parts.filter(Boolean).join(" · ");
}

/** A link, as seen from the VM with this ID. */
function line(link, id) {
  const vm = { id: link.vm_id, name: link.vm };
  const [otherId, other] = link.vm_id === id ? [link.after_id, link.after] : [link.vm_id, link.vm];
  const name = link.missing ? other : h("a", { class: "link", href: tabAddress(otherId, "start-order") }, other);
  return h(
    "li",
    { class: "entry-line" },
    h("div", { class: "grow" }, h("b", { class: "strong" }, name), h("p", { class: "muted" }, terms(link))),
    !link.missing && changeButton(t("start-order.change"), "vm.change", () => edit(vm, link), other),
    changeButton(t("start-order.remove"), "vm.change", () => remove(vm, link), other),
  );
}

/** `currentVm()`: the VM as it is now. */
export function startOrderSection(id, currentVm) {
  const list = (column, key, options) =>
    loadedList({
      path: `/v1/start-order?${new URLSearchParams({ vm: id, filter: `${column}=${id}`, limit: 1000 })}`,
      tables: ["start_order", "vm"],
      title: t(key),
      lines: (links) => links.map((link) => line(link, id)),
      emptyText: t(`${key}.none`),
      ...options,
    });
  const button = () => changeButton(t("start-order-add"), "vm.change", () => edit(currentVm()));
  const lists = [
    list("vm_id", "start-order.before", { button }),
    list("after_id", "start-order.followers", { note: t("start-order.note") }),
  ];
  return {
    element: h("div", { class: "vm-sections" }, ...lists.map((each) => each.element)),
    end: () => lists.forEach((each) => each.end()),
  };
}
