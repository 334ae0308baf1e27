// The form to create something, made from the schema of the operation, with the equivalent command line and REST call.
import { memoryLimit } from "../components/capacity.js";
import { h } from "../components/dom.js";
import { emptyState } from "../components/empty_state.js";
import { equivalents } from "../components/forms/cli_and_rest.js";
import { dialog, errorBox } from "../components/forms/dialog.js";
import { form } from "../components/forms/form.js";
import { operationToast } from "../components/operation_toast.js";
import { toast } from "../components/toast.js";
import { writeButton } from "../components/write_buttons.js";
import { get, newKey, send } from "../http.js";
import { bytes, loadTexts, mebibytes, number, t, translate } from "../i18n.js";
import { isAllowedEverywhere, mayOpenForm, seesCluster, withinGrants } from "../permissions.js";
import { currentPlace, go, to } from "../router.js";
import { reloadSoon, rowsOf, stream, watch, watchStream } from "../store.js";
import { bridgeNote, offerBridges } from "./node/host_network.js";
import { offerModels } from "./node/processors.js";
import { downloadHint, offerMirrorImages } from "./storage/mirror_catalogue.js";
import { LIMITS, planNote, sizeText } from "./vm/plan_texts.js";
import { offerSavedKeys } from "./vm/ssh_keys.js";
import { POOL_FORMS } from "./storage/pool_forms.js";

await loadTexts("login");

const findByName = (kind, name) => [...rowsOf(kind).values()].find((row) => row.name === name);
const planDisk = (values) => findByName("plans", values.plan)?.disk_gb ?? 0;
const boldText = (text) => h("b", {}, text);

// The answer of the last placement preview, or null. Before it arrives, the node with the most free memory is assumed.
let placement = null;
// Saves the SSH keys that were pasted into the open form.
let saveNewKeys = () => {};

function bestNode() {
  const free = (node) =>
    memoryLimit(node) - (node.memory_reserve_mb ?? 0) - (node.memory_failover_mb ?? 0) - node.memory_used_mb;
  const node =
    (placement?.node && findByName("nodes", placement.node)) ||
    [...rowsOf("nodes").values()].sort((a, b) => free(b) - free(a))[0];
  return node && { node, free: Math.max(0, free(node)) };
}

// Notes beside the fields: what a value means.
const FIELD_NOTES = {
  bridge: bridgeNote,
  image(name) {
    const image = findByName("images", name);
    const pulling = [...rowsOf("images").values()].find(({ state }) => state === "pulling");
    if (image?.iso) return t("fate.iso");
    if (!image && pulling) return t("fate.image.pulling", pulling);
    return image
      ? [
          t(image.version ? "fate.image" : "fate.image.plain", {
            version: image.version,
            gib: number(image.min_disk_gb || image.virtual_gb),
          }),
          image.signed || image.distribution ? "" : ` ${t("fate.unsigned")}`,
        ]
      : t("fate.no-image");
  },
  plan(name) {
    const plan = findByName("plans", name);
    return plan ? planNote(plan) : !rowsOf("plans").size && t("vm-plan.none");
  },
  vcpu(value, values) {
    if (values.plan) return t("vm-plan.sets");
    const best = bestNode();
    return (
      best && [
        boldText(t("fate.cpus", { n: value ?? "–", all: number(best.node.cpus) })),
        ` ${t("fate.cpus.say", { node: best.node.name, used: number(best.node.vcpus ?? 0) })}`,
      ]
    );
  },
  memory_mb(value, values) {
    if (values.plan) return t("vm-plan.sets");
    const best = bestNode();
    return (
      best &&
      Number.isInteger(value) && [
        boldText(t("fate.memory.takes", { used: mebibytes(value) })),
        ` ${t("fate.memory.free", { free: mebibytes(best.free), node: best.node.name })}`,
      ]
    );
  },
  disk_gb(value, values) {
    const image = findByName("images", values.image);
    if (planDisk(values)) return t("fate.disk.plan", { gib: number(planDisk(values)) });
    if (image?.iso) return t("fate.disk.iso");
    return value === 0 && image ? t("fate.disk.image", { gib: number(image.virtual_gb) }) : null;
  },
  pool(name) {
    const pool = findByName("pools", name);
    if (!pool || !seesCluster()) return null;
    if (pool.shared) return [boldText(bytes(pool.largest_disk_bytes)), ` ${t("fate.pool.shared")}`];
    const node = placement?.node;
    const available = node && pool.available_bytes[node];
    return available === undefined || !node
      ? [boldText(bytes(pool.largest_disk_bytes)), ` ${t("fate.pool")}`]
      : [boldText(bytes(available)), ` ${t("fate.pool.node", { node })}`];
  },
  ssh_keys(keys, values) {
    const image = findByName("images", values.image);
    if (image?.iso) return t("fate.keys.iso");
    if (!keys?.length && !values.password && !values.user_data)
      return [boldText(t("fate.keys.none")), ` ${t("fate.keys.none.say")}`];
    return image?.login && !values.user_data && t("fate.keys.user", { user: image.login });
  },
  firewall(preset, values) {
    const inherited = preset === "auto" && findByName("networks", values.network)?.firewall;
    return inherited && [`${t("fate.firewall")} `, boldText(t(`option.${inherited}`))];
  },
  network(name) {
    const net = findByName("networks", name);
    if (net && !net.cidr) return net.cidr6 ? t("fate.network.ipv6", net) : t("fate.network.none");
    if (net?.addresses?.length) return [boldText(number(net.free)), ` ${t("fate.network.single")}`];
    if (!net) return null;
    const way = { nat: t("fate.network.nat"), vpc: t("fate.network.vpc") }[net.kind] ?? "";
    const text = t("fate.network", { cidr: net.cidr, gateway: net.gateway || "–" });
    return [boldText(number(net.free)), ` ${text} ${way}`.trimEnd()];
  },
};

const PLACEHOLDERS = {
  disk_gb(values) {
    const image = findByName("images", values.image);
    return planDisk(values) || (image && !image.iso ? image.virtual_gb : "");
  },
};

function sizeOfPlan(values) {
  const plan = findByName("plans", values.plan);
  return plan ? { vcpu: plan.vcpu, memory_mb: plan.memory_mb } : {};
}

/** Fill in the disk of a chosen plan. A plan without one keeps a size that the user has typed. */
function fillDiskFromPlan(fields) {
  let filled = 0;
  fields.element.querySelector("#f-plan").addEventListener("change", () => {
    const values = fields.readValues();
    if (planDisk(values) || values.disk_gb === filled) fields.fill("disk_gb", planDisk(values) || "");
    filled = planDisk(values);
  });
}

/** Make one field of plan, vCPUs and memory, since the plan sets the other two. */
function joinSizeFields(form) {
  const rows = ["plan", "vcpu", "memory_mb"].map((name) => form.querySelector(`#f-${name}`).closest(".row"));
  const parts = rows.map((row) => [...row.children]);
  const inputs = parts.map(([label, input]) => h("div", {}, label, input));
  const notes = parts.map(([, , note]) => note);
  rows[0].replaceWith(
    h(
      "div",
      { class: "row size-row", role: "group", "aria-labelledby": "size-label" },
      h("span", { class: "label", id: "size-label" }, t("group.size")),
      h("div", { class: "size-inputs" }, inputs),
      h("div", { class: "description" }, notes),
    ),
  );
  rows.forEach((row) => row.remove());
}

const inGroup = (group, ...names) => Object.fromEntries(names.map((name) => [name, { "x-form": { group } }]));

const NAME_ERRORS = ["name-taken", "plan-exists", "pool-exists", "network-exists", "image-exists", "token-exists"];
// The forms at `#/<page>/new` and `#/<page>/<key>/new`. `done(answer, values)`: the address to open afterwards.
// `start`: initial values that differ from the defaults of the API.
// `notes`: instead of the usual notes beside the fields. `hint(problem)`, `said(answer, name)`: instead of the usual texts.
const FORMS = {
  machines: {
    action: "CreateVm",
    method: "POST",
    path: "/v1/vms",
    title: "vm.create.title",
    groups: ["what"],
    folded: ["network", "guest", "boot", "pool", "devices", "place", "order", "notes"],
    overrides: {
      ...inGroup("what", "vcpu", "memory_mb", "disk_gb", "network", "ssh_keys"),
      ...inGroup("boot", "firmware", "secure_boot", "tpm", "start"),
      ...inGroup("pool", "pool", "full_copy"),
      ...inGroup("devices", "cpu_model"),
      nested: { hasAutomatic: true, default: "", "x-form": { group: "devices", hint: "new-vm-nested" } },
      plan: { "x-form": { empty: "vm-plan.custom" }, describe: sizeText },
      second_iso: { "x-form": { group: "devices", empty: "option.auto" }, default: "", accepts: (image) => image.iso },
    },
    without: ["saved_keys"],
    locks: sizeOfPlan,
    prepare(fields) {
      fillDiskFromPlan(fields);
      if (isAllowedEverywhere("vm.create")) offerModels(fields);
      joinSizeFields(fields.element);
      saveNewKeys = offerSavedKeys(fields.element.querySelector("#f-ssh_keys"));
    },
    needs: ["images", "networks", "pools", "nodes", "vms", "plans"],
    list: "vms",
    button: "create.name",
    done(answer) {
      saveNewKeys();
      return to("machines", answer.vm);
    },
  },
  images: {
    action: "PullImage",
    method: "POST",
    path: "/v1/images/pull",
    title: "image.pull",
    groups: ["image"],
    needs: ["images"],
    list: "images",
    button: "pull.name",
    prepare: offerMirrorImages,
    hint: downloadHint,
    said: (answer, name) => answer.state === "unchanged" && t("catalogue.newest", { name }),
    done: (answer) => to("images", answer.image),
  },
  network: {
    action: "AddNetwork",
    method: "POST",
    path: "/v1/networks",
    title: "network.create",
    groups: ["network"],
    folded: ["addresses", "ipv6", "use"],
    overrides: {
      ...inGroup("addresses", "range_start", "range_end", "dns", "addresses"),
      ...inGroup("ipv6", "cidr6", "gateway6", "slaac"),
      ...inGroup("use", "mtu"),
      kind: { enum: ["bridge", "nat", "routed"] },
      dhcp: { hasAutomatic: true, default: "", "x-form": { hint: "network-dhcp" } },
      node: { "x-form": { group: "use", hint: "network-node", empty: "net.all-nodes" } },
      project: { "x-form": { group: "use", hint: "network-project" } },
      firewall: { "x-form": { group: "use", hint: "network-firewall" } },
    },
    prepare: offerBridges,
    needs: ["networks", "nodes"],
    list: "networks",
    button: "create.name",
    done: () => to("network"),
  },
  vpc: {
    action: "CreateVpc",
    method: "POST",
    path: "/v1/vpcs",
    title: "vpc.create",
    groups: ["network"],
    folded: ["use"],
    overrides: {
      ...inGroup("use", "dns"),
      cidr: { "x-form": { hint: "vpc-cidr" } },
      dhcp: { default: true, "x-form": { group: "use" } },
      project: { "x-form": { hint: "vpc-project" } },
      cidr6: { "x-form": { group: "use", hint: "vpc-cidr6" } },
      mtu: { "x-form": { group: "use", hint: "vpc-mtu" } },
    },
    needs: ["networks"],
    list: "networks",
    button: "create.name",
    done: () => to("network"),
  },
  ...POOL_FORMS,
  plans: {
    action: "AddPlan",
    method: "POST",
    path: "/v1/plans",
    title: "vm-plan.create",
    groups: ["what", "limits"],
    overrides: {
      ...inGroup("limits", ...LIMITS),
      name: { "x-form": { hint: "plan-name" } },
      memory_mb: { "x-form": { hint: "plan-memory" } },
      disk_gb: { "x-form": { hint: "plan-disk" } },
      nested: { hasAutomatic: true, default: "", "x-form": { hint: "new-plan-nested" } },
    },
    notes: {},
    needs: ["plans"],
    list: "plans",
    button: "create.name",
    done: () => to("plans"),
  },
  users: {
    action: "CreateUser",
    method: "POST",
    path: "/v1/users",
    title: "user.create",
    groups: ["person"],
    needs: ["users"],
    list: "users",
    button: "create.name",
    done: (_, { role }) => to("settings", role === "none" ? "access" : "users"),
  },
  tokens: {
    action: "CreateToken",
    method: "POST",
    path: "/v1/tokens",
    title: "token.create",
    groups: ["token"],
    start: { role: "viewer", days: 90 },
    needs: ["tokens"],
    list: "tokens",
    button: "create.name",
    done(answer) {
      showToken(answer);
      return to("settings", "tokens");
    },
  },
};
const PAGE_OF_FORM = { users: "settings", tokens: "settings", vpc: "network", empty: "storage", ceph: "storage", nfs: "storage" };

const PLACEMENT_FIELDS = [
  "image",
  "plan",
  "memory_mb",
  "disk_gb",
  "pool",
  "firmware",
  "secure_boot",
  "tpm",
  "cpu_model",
  "network",
  "project",
  "node",
  "tags",
  "anti_affinity",
  "anti_affinity_soft",
];
const TYPING_PAUSE_MS = 250;

/**
 * Request where a VM with the form's values would be placed, after a pause in typing. `onAnswer(answer)` gets null if
 * the values are invalid. Returns {ask(values), again(), end()}.
 */
function previewPlacement(onAnswer) {
  let timer = 0;
  let control = null;
  let lastQuery = "";
  return {
    ask(values) {
      const query = new URLSearchParams(
        Object.entries(values).filter(
          ([name, value]) => PLACEMENT_FIELDS.includes(name) && ![null, "", false].includes(value),
        ),
      ).toString();
      if (query === lastQuery) return;
      lastQuery = query;
      clearTimeout(timer);
      control?.abort();
      control = new AbortController();
      const { signal } = control;
      timer = setTimeout(
        () =>
          get(`/v1/placement?${query}`, signal).then(
            onAnswer,
            (problem) => problem.name !== "AbortError" && onAnswer(null),
          ),
        TYPING_PAUSE_MS,
      );
    },
    again() {
      lastQuery = "";
    },
    end() {
      clearTimeout(timer);
      control?.abort();
      placement = null;
    },
  };
}

/** The answer as a text: the node, and how many are possible; or why there is none. */
function placementText({ node, fit: count, reasons }, memoryMb) {
  const why = reasons
    .slice(0, 3)
    .map((reason) =>
      [reason.node, translate(`placed.${reason.word}`, reason.values) ?? reason.text].filter(Boolean).join(" "),
    )
    .join("; ");
  if (!node) return [h("b", { class: "bad" }, t("create.nowhere")), h("span", {}, ` ${why}.`)];
  const row = findByName("nodes", node);
  const capacity = row && memoryLimit(row) - (row.memory_reserve_mb ?? 0);
  // Rounded down, as in the reasons of the placement that the VM's page shows afterwards.
  const percent = capacity > 0 && Math.floor((100 * (row.memory_used_mb + (Number(memoryMb) || 0))) / capacity);
  return [
    h("b", {}, t(count === 1 ? "create.lands.only" : "create.lands", { node, n: number(count) })),
    capacity > 0 && ` ${t("create.booked", { n: number(percent) })}`,
  ];
}

/** Show a token: it is in this answer and nowhere else. */
function showToken({ name, token }) {
  const text = h("pre", { class: "secret", tabindex: "0" }, token);
  const copy = h(
    "button",
    {
      type: "button",
      class: "btn primary",
      onclick: async () => {
        await navigator.clipboard?.writeText(token);
        toast(t("copied"));
      },
    },
    t("copy"),
  );
  const box = dialog(
    t("token.once", { name }),
    [h("p", {}, t("token.once.say")), text],
    [h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close")), copy],
  );
}

/** The page with the form `key`. */
export function createPage(key) {
  const definition = FORMS[key] ?? FORMS.machines;
  const pageName = PAGE_OF_FORM[key] ?? key;
  const element = h(
    "div",
    { class: "page" },
    h("div", { class: "head" }, h("h1", {}, t(definition.title))),
    definition.intro?.(),
    h("p", { class: "secondary" }, t("loading")),
  );
  const page = {
    element,
    crumbs: () => [
      [t(`place.${pageName}`), to(pageName)],
      [t("create"), ""],
    ],
    close: () => go(to(pageName)),
    end() {},
  };
  if (!mayOpenForm(location.hash)) {
    element.lastChild.replaceWith(
      emptyState(t("form.not-yours"), t("form.not-yours.say"), t(`place.${pageName}`), to(pageName)),
    );
    return page;
  }
  let subscriptions = definition.needs.map((kind) => watch(kind, () => fields?.refill()));
  let fields = null;
  let failed = false;
  const load = () =>
    get("/v1/schema")
      .then((forms) => {
        const { schema, cli, positionals } = forms[definition.action];
        fields = drawForm(element, { ...definition, cli, positionals }, pageName, schema);
      })
      .catch((problem) => {
        failed = true;
        element.lastChild.replaceWith(h("p", { class: "err", role: "alert" }, problem.message));
      });
  load();
  // Without a connection the form is loaded when the connection is back.
  subscriptions.push(
    watchStream((type) => {
      if (type !== "connection" || !stream.live || !failed) return;
      failed = false;
      load();
    }),
  );
  return {
    ...page,
    end() {
      subscriptions.forEach((unsubscribe) => unsubscribe());
      subscriptions = [];
      fields?.end();
    },
  };
}

function drawForm(element, definition, pageName, schema) {
  let key = newKey();
  const error = errorBox();
  const equivalent = equivalents(definition);
  const submitButton = writeButton(h("button", { type: "submit", class: "btn primary" }));
  let fields = null;
  const options = {
    groups: definition.groups,
    folded: definition.folded,
    overrides: definition.overrides,
    without: definition.without,
    only: definition.only,
    locks: definition.locks,
    consequences: definition.notes ?? FIELD_NOTES,
    placeholders: PLACEHOLDERS,
    preset: { ...definition.start, ...Object.fromEntries(currentPlace().query) },
    onChange: () => fields && update(),
  };
  fields = form(schema, withinGrants(definition.action, schema, options));
  const status = h("p", { class: "description", role: "status" });
  const preview =
    pageName === "machines" &&
    previewPlacement((answer) => {
      placement = answer;
      fields.update();
    });
  const page = h(
    "form",
    { novalidate: true, onsubmit: submit },
    error.box,
    fields.element,
    equivalent.element,
    h(
      "div",
      { class: "form-foot" },
      status,
      h("div", { class: "btns" }, h("a", { class: "btn", href: to(pageName) }, t("cancel")), submitButton),
    ),
  );
  element.lastChild.replaceWith(page);
  update();
  fields.focus();
  definition.prepare?.(fields);
  // A value that the address has chosen must not be hidden.
  const more = fields.element.querySelector("details");
  if (more) more.open = [...more.querySelectorAll("[name]")].some(({ name }) => currentPlace().query.has(name));

  function update() {
    const values = fields.values();
    equivalent.show(values, fields.schemas, key);
    submitButton.textContent =
      values.name || values.email ? t(definition.button, { name: values.name || values.email }) : t(definition.title);
    if (preview) preview.ask(fields.readValues());
    const text = h("span", {}, placement ? placementText(placement, fields.readValues().memory_mb) : "");
    if (status.textContent !== text.textContent) status.replaceChildren(text);
  }

  async function submit(event) {
    event.preventDefault();
    if (definition.faults && fields.showErrors(definition.faults(fields.values()))) return;
    submitButton.disabled = true;
    error.box.hidden = true;
    if (definition.waiting) status.textContent = t(definition.waiting);
    try {
      const values = fields.values();
      const answer = await send(definition.method, definition.path, values, key);
      reloadSoon(definition.list, 0);
      const name = values.name ?? values.email;
      const said = definition.said?.(answer, name) || t(answer?.operation ? "said.create" : "said.created", { name });
      operationToast(answer?.operation, said);
      go(definition.done(answer ?? {}, values));
    } catch (problem) {
      // The next attempt is another command, as its body will differ.
      key = newKey();
      const faults = problem.faults.length
        ? problem.faults
        : NAME_ERRORS.includes(problem.code)
          ? [{ pointer: "/name", detail: problem.message }]
          : [];
      if (definition.hint) problem.hint = definition.hint(problem);
      if (!fields.showErrors(faults)) error.show(problem);
      element.parentElement?.scrollTo(0, 0);
      update();
    }
    submitButton.disabled = false;
  }
  return {
    ...fields,
    refill() {
      preview && preview.again();
      fields.refill();
    },
    end: () => preview && preview.end(),
  };
}
