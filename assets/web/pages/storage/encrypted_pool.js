// What the list and the details show only of an encrypted pool, and the dialog that unlocks it.
import { fact } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { statusNote } from "../../components/status_note.js";
import { writeButton } from "../../components/write_buttons.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("shared");

export const isLocked = (share) => share.problem_code === "pool-locked";

/** Whether the pool is locked on a node, or will be after its next boot. */
export const needsUnlock = (share) => isLocked(share) || share.encryption === "missing";

export const encryptedTag = (pool) => pool.encrypted && [" ", h("span", { class: "tag" }, t("encrypted"))];

export const encryptionFact = (pool) => fact(t("fact.encryption"), pool.encrypted && "LUKS2", t("encrypted.protects"));

/** A note for the nodes on which it is locked, and one for those on which it will be. */
export function lockNotes({ nodes }) {
  const names = (isMeant) => nodes.filter((share) => share.heard !== false && isMeant(share)).map((share) => share.node).join(", ");
  const [locked, keyless] = [names(isLocked), names((share) => needsUnlock(share) && !share.problem)];
  return [
    locked && statusNote("fault", t("encrypted.locked", { nodes: locked }), t("encrypted.locked.say")),
    keyless && statusNote("attn", t("encrypted.keyless", { nodes: keyless }), t("encrypted.keyless.say")),
  ];
}

/** Where a node has its key; nothing if the pool is not encrypted there. */
export const keyText = (share) => share.encryption && t(`encrypted.key.${share.encryption}`);

export function unlockButton({ id, name }, node) {
  const open = () => keyedDialog("UnlockPool", "encrypted.unlock", { name, node }, { fixed: { pool: id, node }, shown: { pool: name } });
  return writeButton(smallButton(t("encrypted.unlock"), open, { "aria-label": t("encrypted.unlock.of", { node }) }), "pool.create");
}
