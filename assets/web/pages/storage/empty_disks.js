// The choice of empty disks for a storage pool, and the release of those of a removed pool.
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { confirm, impactList } from "../../components/forms/dialog.js";
import { checkbox, smallButton } from "../../components/forms/fields.js";
import { operationToast } from "../../components/operation_toast.js";
import { serverText } from "../../components/server_text.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, send } from "../../http.js";
import { bytes, loadTexts, t } from "../../i18n.js";
import { rowsOf, watch } from "../../store.js";
import { scannedChoice } from "./scanned_choice.js";

await loadTexts("shared");

const nameOf = (disk) => (disk.name ? `${disk.node}:${disk.name}` : disk.node);
const factsOf = (disk) => [disk.size_bytes && bytes(disk.size_bytes), disk.model, disk.serial].filter(Boolean);

function afterOperation(id, run) {
  const stop = watch("operations", () => {
    if ((rowsOf("operations").get(id)?.state ?? "running") === "running") return;
    stop();
    run();
  });
}

async function releaseDisks(name, onEnd) {
  const plan = await get(`/v1/removed-pools/${name}`).catch((problem) => problem);
  if (plan instanceof Error) return toast(plan.message, "fault");
  const path = `/v1/removed-pools/${name}/release`;
  confirm({
    title: t("emptydisks.release.title", { name }),
    name,
    danger: true,
    button: t("emptydisks.release.do", { name }),
    equivalent: { method: "POST", path, line: `girginosvm storage pool release ${name}` },
    body: [
      h("p", {}, t("emptydisks.release.say")),
      impactList(plan.disks.map((disk) => ["storage", nameOf(disk), factsOf(disk).join(" · "), t("emptydisks.released")])),
      plan.not_asked.length > 0 && h("p", { class: "note" }, t("emptydisks.not-asked", { names: plan.not_asked.join(", ") })),
    ],
    async action() {
      const { operation } = await send("POST", path, {});
      operationToast(operation, t("op.pool.release", { name }));
      afterOperation(operation, onEnd);
    },
  });
}

/** Disks are sent by their IDs, so that the choice holds if a host renames its disks. */
function diskRow(disk, chosen, load) {
  const [value, isEmpty] = [`${disk.node}:${disk.id}`, disk.state === "empty"];
  const label = [nameOf(disk), ...factsOf(disk)].join(" · ");
  const release = () => writeButton(smallButton(t("emptydisks.release"), () => releaseDisks(disk.pool, load)));
  return h(
    "div",
    { class: "host-disk" },
    checkbox(label, { value, disabled: !isEmpty, checked: isEmpty && chosen.includes(value) }),
    disk.state === "leftover"
      ? h("p", { class: "small secondary" }, t("emptydisks.leftover", { name: disk.pool }), " ", release())
      : serverText(disk.reason_said, disk.reason, "small secondary"),
  );
}

function diskRows({ items }, chosen, load) {
  const note = items.some((disk) => disk.state === "empty") ? "" : h("p", { class: "note" }, t("emptydisks.none"));
  return [note, ...items.map((disk) => diskRow(disk, chosen, load))];
}

const diskControl = (field) =>
  scannedChoice(field, { role: "group", label: t("field.empty-disks"), path: "/v1/node-disks", rows: diskRows, value: (disks) => disks });

/** The override of the field `disks` in a form. */
export const DISK_FIELD = { control: diskControl, "x-form": { label: "empty-disks", hint: "empty-disks" } };

/** Whether girginosvm has made the pool on empty disks. */
export const isOnOwnDisks = (pool) => pool.path === `/dev/gvm-${pool.name}/thin`;

const extendPool = ({ name }) =>
  actionDialog({
    action: "ExtendPool",
    fixed: { pool: name },
    title: t("emptydisks.add.title", { name }),
    text: t("emptydisks.add.say"),
    button: t("emptydisks.add.do"),
    formOptions: { overrides: { disks: DISK_FIELD } },
    isReady: ({ disks }) => disks.length > 0,
    done: (answer) => operationToast(answer.operation, t("op.pool.build", { name })),
  });

/** The button that gives further disks to a pool. */
export const extendButton = (pool) => writeButton(smallButton(t("emptydisks.add"), () => extendPool(pool)), "pool.create");
