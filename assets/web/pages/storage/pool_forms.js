// The forms that create a storage pool: one on each node, on empty disks, on Ceph, on NFS, or on a LUN.
import { h } from "../../components/dom.js";
import { checkbox } from "../../components/forms/fields.js";
import { keyFileInput } from "../../components/forms/file_text.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { to } from "../../router.js";
import { DISK_FIELD } from "./empty_disks.js";
import { confirmWipe, LUN_FIELD, lunFaults, previewNote } from "./lun_form.js";

await loadTexts("shared");

const ADDRESSES = {
  local: to("storage", "new"),
  empty: to("storage", "empty", "new"),
  ceph: to("storage", "ceph", "new"),
  nfs: to("storage", "nfs", "new"),
  lun: to("storage", "lun", "new"),
};
const CEPH_FIELDS = ["ceph_monitors", "ceph_pool", "ceph_user", "key"];
const LUN_FIELDS = ["lun", "wipe", "trust_abort"];

function keyControl(attributes) {
  const input = h("textarea", { ...attributes, class: "input mono", rows: 2, spellcheck: "false", autocomplete: "off" });
  return { element: [input, keyFileInput(input)], input, read: () => input.value };
}

function monitorsControl(attributes, schema) {
  const control = keyControl(attributes);
  control.input.value = schema.default ?? "";
  control.element[1].setAttribute("aria-label", t("field.ceph-conf"));
  return control;
}

/** The field for the key of a Ceph user, which is pasted or read from a keyring. */
export const keyField = (hint) => ({
  isSecret: true,
  control: keyControl,
  "x-file": "key-file",
  "x-form": { label: "ceph-key", hint },
});

/** The field for the monitors, which are typed or read from ceph.conf. */
export const MONITORS_FIELD = { control: monitorsControl };

function intro(current) {
  const tab = ([kind, href]) =>
    h("a", { class: "tab", href, "aria-current": kind === current ? "page" : null }, t(`pool.form.${kind}`));
  return h(
    "div",
    { class: "pool-kinds" },
    h("nav", { class: "tabs", "aria-label": t("col.kind") }, Object.entries(ADDRESSES).map(tab)),
    h("p", { class: "secondary pad" }, t(`pool.form.${current}.say`)),
    current === "lun" && h("div", { class: "pad" }, previewNote()),
  );
}

/** Adds the checkbox that does what `--default` does: after its creation, the pool becomes the default of new VMs. */
function behaviourOf(fields) {
  const box = checkbox(t("pool.as-default"), { id: "f-default" });
  const row = h("div", { class: "row" }, h("span"), h("div", {}, box), h("p", { class: "description" }, t("pool.as-default.say")));
  [...fields.element.querySelectorAll(".row")].findLast((each) => !each.closest("details")).after(row);
  // The pool exists by now, so a failure is only reported.
  const showFailure = (problem) => toast(t("pool.as-default.failed", { why: problem.message }), "fault");
  return {
    ready: () => confirmWipe(fields.values()),
    sent: ({ pool }) => box.firstChild.checked && send("POST", "/v1/vm-defaults", { pool }).catch(showFailure),
  };
}

const poolForm = (kind, options) => ({
  action: "AddPool",
  method: "POST",
  path: "/v1/pools",
  title: "pool.create",
  intro: () => intro(kind),
  groups: ["pool"],
  needs: ["pools"],
  list: "pools",
  button: "create.name",
  done: () => to("storage"),
  behaviourOf,
  ...options,
  overrides: { reserve_percent: { "x-unit": "%" }, ...options.overrides },
});

const sharedForm = (kind, fields, options = {}) =>
  poolForm(kind, {
    only: ["name", ...fields, "reserve_percent", "take_over"],
    overrides: {
      key: keyField("ceph-key"),
      ceph_monitors: MONITORS_FIELD,
      lun: LUN_FIELD,
      take_over: { "x-form": { label: "pool-take-over", hint: "pool-take-over" } },
    },
    waiting: "shared.trying",
    done: (answer) => to("storage", answer.pool),
    ...options,
  });

/** By their keys in `createPage`. */
export const POOL_FORMS = {
  storage: poolForm("local", { without: [...CEPH_FIELDS, "nfs", ...LUN_FIELDS, "take_over", "disks", "encrypt"] }),
  empty: poolForm("empty", {
    only: ["name", "disks", "encrypt", "reserve_percent"],
    overrides: { disks: DISK_FIELD },
    faults: ({ disks }) => (disks ? [] : [{ pointer: "/disks", detail: t("emptydisks.choose") }]),
    waiting: "emptydisks.examining",
    done: (answer) => to("storage", answer.pool),
  }),
  ceph: sharedForm("ceph", CEPH_FIELDS),
  nfs: sharedForm("nfs", ["nfs"]),
  lun: sharedForm("lun", LUN_FIELDS, { faults: lunFaults }),
};
