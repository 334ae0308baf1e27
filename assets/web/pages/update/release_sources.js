// The installed release, and where a newer one comes from: the mirror, or an uploaded bundle.
import { replaceKeepingFocus, section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { stateMark } from "../../components/status.js";
import { get } from "../../http.js";
import { bytes, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { changeButton } from "../vm/vm_dialog.js";
import { applyDialog, uploadDialog } from "./apply_dialogs.js";

const setMirror = (url) =>
  keyedDialog(
    "SetUpdateMirror",
    "update-mirror",
    {},
    { formOptions: { preset: { url }, overrides: { url: named("update-mirror", { maxLength: 999 }) } } },
  );

const removeMirror = (url) => keyedDialog("RemoveUpdateMirror", "update-mirror-remove", { url });

const installedOf = (status) =>
  [...new Set(status.nodes.map((node) => node.release).filter(Boolean))].sort((a, b) =>
    a.localeCompare(b, "en", { numeric: true }),
  );

/** Returns {element, show(status, isUpdating)}. The mirror is contacted only when the user asks for it. */
export function releaseSources() {
  const element = h("div");
  const error = errorBox();
  let [status, isUpdating, isChecking] = [null, false, false];
  // The answers of the last check and of the last upload.
  let [checked, uploaded] = [null, null];

  async function check() {
    if (isChecking) return;
    [isChecking, checked] = [true, null];
    error.clear();
    draw();
    checked = await get("/v1/update/releases").catch(error.show);
    isChecking = false;
    draw();
  }

  function useUpload(answer, file) {
    uploaded = { ...answer, file };
    draw();
    applyDialog(uploaded);
  }

  function mirrorLine() {
    const { mirror } = status;
    const key = "update-mirror";
    if (!mirror)
      return line(t("update.mirror"), [], detail(t("update.no-mirror")), [
        changeButton(t(key), "update.configure", () => setMirror("")),
      ]);
    const result = isChecking
      ? stateMark("working", t("update.checking"))
      : checked && !checked.available && stateMark("healthy", t("update.current"));
    return line(
      t("update.mirror"),
      h("span", { role: "status" }, result),
      [detail(h("span", { class: "mono" }, mirror)), error.box],
      [
        isAllowed("update.check") && smallButton(t("update.check"), check),
        moreMenu(t("update.mirror"), [
          ["vm-set", "update.configure", () => setMirror(mirror)],
          ["backups.remove", "update.configure", () => removeMirror(mirror), true],
        ]),
      ],
    );
  }

  const offerLine = (offer) =>
    line(t("update.available", offer), [], detail(offer.file ?? t("update.mirror"), bytes(offer.size_bytes)), [
      changeButton(t("update-apply"), "update.apply", () => applyDialog(offer), offer.release),
    ]);

  function draw() {
    const offers = isUpdating ? [] : [...(checked?.newer_releases ?? []), ...(uploaded ? [uploaded] : [])];
    const lines = [
      line(t("update.installed"), installedOf(status).map(tag), detail(t("update.level", { n: status.level }))),
      ...offers.map(offerLine),
      mirrorLine(),
    ];
    const upload = !isUpdating && changeButton(t("update-upload"), "update.apply", () => uploadDialog(useUpload));
    replaceKeepingFocus(element, [section(t("update.releases"), lines, "", upload)]);
  }

  const sourcesOf = (state) => state && [state.mirror, state.id, installedOf(state)].join();
  return {
    element,
    show(newStatus, isOpen) {
      const hasChanged = sourcesOf(newStatus) !== sourcesOf(status);
      const looksTheSame = !hasChanged && isOpen === isUpdating && newStatus.level === status.level;
      if (newStatus.id !== status?.id) uploaded = null;
      [status, isUpdating] = [newStatus, isOpen];
      if (hasChanged) {
        checked = null;
        error.clear();
      }
      if (!looksTheSame) draw();
    },
  };
}
