// Dialogs for a pool on Ceph, NFS or a LUN: check it, change its access, claim it, and retain an orphan.
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { operationToast } from "../../components/operation_toast.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { t } from "../../i18n.js";
import { reloadSoon } from "../../store.js";
import { keyField, MONITORS_FIELD } from "./pool_forms.js";

const MAX_NAMED_GUESTS = 10;
const LIST_DISPLAY_MS = 60_000;

/** The texts are `key` with .title, .say, .do and .said. `options` are those of `actionDialog`. */
export function poolDialog(pool, action, key, { words = {}, ...options } = {}) {
  const text = (part) => t(`shared.${key}.${part}`, { name: pool.name, ...words });
  actionDialog({
    action,
    fixed: { pool: pool.id },
    shown: { pool: pool.name },
    title: text("title"),
    text: text("say"),
    button: text("do"),
    done(answer) {
      reloadSoon("pools", 0);
      operationToast(answer.operation, text("said"));
    },
    ...options,
  }).catch((problem) => toast(problem.message, "fault"));
}

function reportCheck({ name, nodes, not_tried: others, fence, former_ceph_users: former, guests_unknown_on: unknown }) {
  const guests = former.slice(0, MAX_NAMED_GUESTS).map(({ vm, ceph_user: user }) => `${vm} (${user})`);
  if (former.length > MAX_NAMED_GUESTS) guests.push("…");
  const texts = [
    t("shared.check.said", { name, nodes: nodes.join(", ") }),
    others.length > 0 && t("shared.check.others", { nodes: others.join(", ") }),
    t(`shared.fence.${fence}.say`),
    former.length > 0 && t("shared.check.former", { guests: guests.join(", ") }),
    unknown.length > 0 && t("shared.check.unknown", { nodes: unknown.join(", ") }),
  ];
  const isFine = fence === "proved" && !others.length && !former.length && !unknown.length;
  toast(texts.filter(Boolean).join(" "), isFine ? "ok" : "attn", former.length ? LIST_DISPLAY_MS : undefined);
}

export const checkPool = (pool) => poolDialog(pool, "CheckPool", "check", { formOptions: { only: [] }, done: reportCheck });

export const changePool = (pool) =>
  poolDialog(pool, "SetPool", "set", {
    formOptions: {
      without: ["trust_abort"],
      overrides: {
        ceph_monitors: { ...MONITORS_FIELD, default: pool.shared.ceph_monitors.join(", ") },
        ceph_user: { default: pool.shared.ceph_user, "x-form": { hint: "new-ceph-user" } },
        key: keyField("new-ceph-key"),
      },
    },
    isReady: (values) => Object.values(values).some(Boolean),
  });

export const claimPool = (pool) =>
  poolDialog(pool, "ClaimPool", "claim", {
    name: pool.name,
    danger: true,
    details: [h("div", { class: "pad" }, statusNote("fault", t("shared.claim.off"), t(pool.shared.lun ? "lun.claim.say" : "shared.claim.unseen")))],
  });

export const retainOrphan = (pool, { path }) =>
  poolDialog(pool, "RetainOrphan", "retain", { fixed: { path }, shown: {}, words: { path } });
