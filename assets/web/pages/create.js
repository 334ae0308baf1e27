// The form to create something, made from the schema of the operation, with the equivalent command line and REST call.
import { h } from "../components/dom.js";
import { emptyState } from "../components/empty_state.js";
import { equivalents } from "../components/forms/cli_and_rest.js";
import { dialog, errorBox } from "../components/forms/dialog.js";
import { inGroup } from "../components/forms/fields.js";
import { form } from "../components/forms/form.js";
import { operationToast } from "../components/operation_toast.js";
import { toast } from "../components/toast.js";
import { writeButton } from "../components/write_buttons.js";
import { get, newKey, send } from "../http.js";
import { loadTexts, t } from "../i18n.js";
import { mayOpenForm, withinGrants } from "../permissions.js";
import { currentPlace, go, to } from "../router.js";
import { reloadSoon, stream, watch, watchStream } from "../store.js";
import { bridgeNote, offerBridges } from "./node/host_network.js";
import { downloadHint, offerMirrorImages } from "./storage/mirror_catalogue.js";
import { POOL_FORMS } from "./storage/pool_forms.js";
import { VM_FORM } from "./vm/create/form.js";
import { LIMITS } from "./vm/plan_texts.js";

await loadTexts("login");

const NAME_ERRORS = ["name-taken", "plan-exists", "pool-exists", "network-exists", "image-exists", "token-exists"];
// The forms at `#/<page>/new` and `#/<page>/<key>/new`. `done(answer, values)`: the address to open afterwards.
// `start`: initial values that differ from the defaults of the API.
// `notes`, `placeholders`: of the fields. `hint(problem)`, `said(answer, name)`: instead of the usual texts.
// `behaviourOf(fields)` replaces parts of PLAIN_BEHAVIOUR.
const FORMS = {
  machines: VM_FORM,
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
    notes: { bridge: bridgeNote },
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
const PAGE_OF_FORM = { users: "settings", tokens: "settings", vpc: "network", empty: "storage", ceph: "storage", nfs: "storage", lun: "storage" };

const PLAIN_BEHAVIOUR = {
  toSend: (values) => values,
  update() {}, // after each change of a field
  status: () => "", // the text beside the buttons
  ready() {}, // awaited before the request, which `false` prevents
  sent() {}, // awaited after it, with the answer
  again() {}, // a list has changed
  end() {},
};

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
    consequences: definition.notes,
    placeholders: definition.placeholders,
    preset: { ...definition.start, ...Object.fromEntries(currentPlace().query) },
    onChange: () => fields && update(),
  };
  fields = form(schema, withinGrants(definition.action, schema, options));
  const status = h("div", { class: "description", role: "status" });
  const behaviour = { ...PLAIN_BEHAVIOUR, ...definition.behaviourOf?.(fields) };
  const page = h(
    "form",
    { novalidate: true, onsubmit: submit },
    error.box,
    fields.element,
    h("details", { class: "equivalent-details" }, h("summary", {}, t("twin.both")), equivalent.element),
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
    behaviour.update();
    const values = behaviour.toSend(fields.values());
    equivalent.show(values, fields.schemas, key);
    submitButton.textContent =
      values.name || values.email ? t(definition.button, { name: values.name || values.email }) : t(definition.title);
    const text = h("span", {}, behaviour.status());
    if (status.textContent !== text.textContent) status.replaceChildren(text);
  }

  async function submit(event) {
    event.preventDefault();
    if (definition.faults && fields.showErrors(definition.faults(fields.values()))) return;
    submitButton.disabled = true;
    error.box.hidden = true;
    try {
      if ((await behaviour.ready()) === false) {
        submitButton.disabled = false;
        return;
      }
      if (definition.waiting) status.textContent = t(definition.waiting);
      const values = behaviour.toSend(fields.values());
      const answer = await send(definition.method, definition.path, values, key);
      await behaviour.sent(answer);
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
      behaviour.again();
      fields.refill();
    },
    end: behaviour.end,
  };
}
