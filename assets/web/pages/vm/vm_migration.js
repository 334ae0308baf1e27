// The dialog that migrates a VM. It lists the other nodes with their free memory and load, or why the VM does not fit.
import { memoryLimit } from "../../components/capacity.js";
import { h } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm, errorBox } from "../../components/forms/dialog.js";
import { checkbox, labelled, selectInput, textInput } from "../../components/forms/fields.js";
import { protectionOf } from "../../failover_state.js";
import { fetchAll, get, send } from "../../http.js";
import { bytes, loadTexts, mebibytes, number, t, translate } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { rowsOf } from "../../store.js";
import { path, reportMigration } from "./vm_actions.js";

await loadTexts("vm");

const MAX_BANDWIDTH = 1_048_576;

const freeMemory = (node) =>
  Math.max(0, memoryLimit(node) - (node.memory_reserve_mb ?? 0) - (node.memory_failover_mb ?? 0) - node.memory_used_mb);

function refusal({ code, word, values, text }) {
  if (code === "elsewhere") return t("migrate.no-copy");
  return translate(`placed.${word}`, values) ?? h("span", { lang: "en" }, text);
}

/** `load` is that of its host; undefined if that is not known. */
function targetLine(target, load, { isBest, isChosen, canBeChosen }) {
  const node = rowsOf("nodes").get(target.id);
  const figures = [
    node && t("migrate.free", { size: mebibytes(freeMemory(node)) }),
    load && t("migrate.load", { cpu: number(load.cpu_percent), memory: bytes(load.memory_bytes) }),
  ];
  return h(
    "label",
    { class: "checkbox copy-choice" },
    h("input", {
      type: "radio",
      name: "target",
      value: target.name,
      checked: isChosen,
      disabled: !canBeChosen,
    }),
    h(
      "span",
      {},
      h(
        "span",
        {},
        h("b", { class: "strong" }, target.name),
        isBest && [" ", h("span", { class: "tag" }, t("migrate.best"))],
      ),
      h("span", { class: "muted" }, figures.filter(Boolean).join(" · ")),
      target.code && h("span", { class: "refusal" }, `${t("migrate.refused")} ${target.name} `, refusal(target)),
    ),
  );
}

/** The choice of the node. `load(pool)` fills it, and calls `onChange()` when it has changed. */
function targetList(vm, onChange) {
  const error = errorBox();
  const list = h("div", {
    class: "copy-choices migration-targets",
    role: "radiogroup",
    "aria-label": t("migrate.target"),
  });
  const hostLoads = get("/v1/load/nodes").catch(() => ({ items: [] }));
  let [targets, loads, lastRequest] = [null, [], 0];
  // An administrator can choose a node whose only known fault is that it lacks features of the guest's processor.
  const ignoreFeatures = checkbox(t("migrate.ignore-features"), {
    name: "ignore_cpu_features",
    onchange() {
      draw();
      onChange();
    },
  });
  ignoreFeatures.hidden = true;
  const lacksFeatures = ({ word }) => word === "cpu-features";
  const canBeChosen = (target) => !target.code || (lacksFeatures(target) && ignoreFeatures.querySelector("input").checked);
  const chosen = () => list.querySelector("input:checked:enabled")?.value;

  function draw() {
    const fitting = targets.filter(({ code }) => !code);
    const next = targets.filter(canBeChosen).find(({ name }) => name === chosen()) ?? fitting[0];
    ignoreFeatures.hidden = !(targets.some(lacksFeatures) && isAllowed("processor.override"));
    const hadFocus = list.contains(document.activeElement);
    const line = (target) =>
      targetLine(
        target,
        loads.find(({ id }) => id === target.id),
        {
          isBest: fitting.length > 1 && target === fitting[0],
          isChosen: target === next,
          canBeChosen: canBeChosen(target),
        },
      );
    list.replaceChildren(
      ...(targets.length ? targets.map(line) : [h("p", { class: "copy-choice" }, t("migrate.no-node"))]),
    );
    if (hadFocus) list.querySelector("input:checked")?.focus();
  }

  async function load(pool) {
    const request = (lastRequest += 1);
    const answer = await get(path(vm, `migration-targets${pool && `?${new URLSearchParams({ pool })}`}`)).catch(
      (problem) => problem,
    );
    if (request !== lastRequest) return;
    list.hidden = answer instanceof Error;
    targets = list.hidden ? [] : answer.items;
    if (list.hidden) error.show(answer);
    else error.clear();
    draw();
    onChange();
  }

  // A node that does not answer delays the load, so the list does not wait for it.
  hostLoads.then(({ items }) => {
    loads = items;
    if (targets) draw();
  });
  list.append(h("p", { class: "copy-choice muted" }, t("loading")));
  return { elements: [error.box, list, ignoreFeatures], load, chosen };
}

function requestBody(form) {
  const values = {
    target: form.get("target"),
    pool: form.get("pool"),
    bandwidth_mib_s: Number(form.get("bandwidth")),
    detect_zeroes: form.has("zeroes"),
    ignore_cpu_features: form.has("ignore_cpu_features"),
  };
  return Object.fromEntries(Object.entries(values).filter(([, value]) => value));
}

function commandLine(vm, { target, pool, bandwidth_mib_s: bandwidth, ...switches }) {
  const flags = Object.entries({ node: target, pool, bandwidth }).filter(([, value]) => value);
  const options = flags.map(([flag, value]) => `--${flag} ${quote(String(value))}`);
  const switchedOn = Object.keys(switches).map((name) => `--${name.replaceAll("_", "-")}`);
  return ["girginosvm vm migrate", vm.name, ...options, ...switchedOn].join(" ");
}

/** Open the dialog. It always names the node: with a pool alone, the disks would move on the present node. */
export async function chooseTarget(vm) {
  const [allPools, { disks }] = await Promise.all([fetchAll("/v1/pools"), get(path(vm))]);
  const pools = allPools.filter((pool) => pool.shared || !protectionOf(vm)).map(({ name }) => name).sort();
  const isShared = (disk) => allPools.some((pool) => pool.shared && pool.name === disk.pool);
  const noCopy = h("p", { class: "also" }, t("migrate.shared"));
  const zeroes = checkbox(t("migrate.zeroes"), { name: "zeroes" });
  function choosePool(name) {
    zeroes.hidden = disks.length > 0 && disks.every((disk) => isShared(disk) && ["", disk.pool].includes(name));
    noCopy.hidden = !zeroes.hidden;
    return targets.load(name);
  }
  if (document.querySelector("dialog[open]")) return; // a second click meanwhile
  const targets = targetList(vm, () => pool.closest("form").dispatchEvent(new Event("input")));
  const pool = selectInput("pool", ["", ...pools], (name) => name || t("migrate.same-pool"), {
    onchange: (event) => choosePool(event.target.value),
  });
  const bandwidth = textInput("bandwidth", {
    type: "number",
    min: 0,
    max: MAX_BANDWIDTH,
    placeholder: t("migrate.no-limit"),
  });
  const fields = [labelled(t("migrate.pool"), pool), labelled(t("migrate.bandwidth"), bandwidth)];
  // Replicated disks are on the other node already.
  fields[0].hidden = rowsOf("replicas").has(vm.id);
  confirm({
    title: t("migrate.title", { name: vm.name }),
    body: [
      h("p", {}, t(["stopped", "hibernated"].includes(vm.state) ? "migrate.say.stopped" : "migrate.say", { name: vm.name })),
      noCopy,
      targets.elements,
      h("div", { class: "migration-options" }, fields),
      !fields[0].hidden && zeroes,
    ],
    button: t("migrate.do", { name: vm.name }),
    wide: "with-form",
    equivalent: (form) => ({
      line: commandLine(vm, requestBody(form)),
      method: "POST",
      path: path(vm, "migrate"),
      body: requestBody(form),
    }),
    isReady: () => Boolean(targets.chosen()),
    async action(form) {
      if (!bandwidth.validity.valid) throw new Error(t("migrate.bandwidth.range", { max: number(MAX_BANDWIDTH) }));
      reportMigration(vm, await send("POST", path(vm, "migrate"), requestBody(form)), form.get("target"));
    },
  });
  await choosePool("");
  pool.closest("form").querySelector("input:checked")?.focus();
}
