// The dialogs that upload a bundle and begin an update. The update can only begin after a dry run has passed.
import { h } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm, errorBox, impactList } from "../../components/forms/dialog.js";
import { checkbox, labelled, selectInput } from "../../components/forms/fields.js";
import { progressBar } from "../../components/progress.js";
import { serverText } from "../../components/server_text.js";
import { stateMark } from "../../components/status.js";
import { send, uploadFile } from "../../http.js";
import { bytes, findText, t } from "../../i18n.js";
import { withDestinations } from "../backup/backup_dialog.js";

const APPLY_PATH = "/v1/update/apply";
const UPLOAD_PATH = "/v1/update/bundles";

/** Ask for a bundle and upload it. `done(answer, name of the file)` is called unless the dialog was closed before. */
export function uploadDialog(done) {
  const input = h("input", { class: "input file", type: "file", name: "file", accept: ".sh" });
  const progress = h("span", { class: "progress pad" });
  const showProgress = (share) => progress.replaceChildren(...progressBar(Math.floor(share * 100)));
  let answer = null;
  confirm({
    title: t("update-upload.title"),
    body: [h("p", {}, t("update-upload.say")), labelled(t("field.file"), input), progress],
    button: t("upload"),
    isReady: () => input.files.length > 0,
    async action() {
      answer = await uploadFile(UPLOAD_PATH, input.files[0], showProgress).finally(() => progress.replaceChildren());
    },
    afterwards: () => done(answer, input.files[0].name),
  });
  input.focus();
}

const turnLine = ({ name, role, release }, plan) => [
  "nodes",
  name,
  findText(`update.role.${role}`) ?? role,
  `${release || "?"} → ${plan.to_release}`,
  true,
];

const planContent = (plan) => [
  h("p", {}, stateMark("healthy", t("update-apply.passed", { size: bytes(plan.size_bytes) }))),
  h("p", { class: "pad" }, t("update-apply.order")),
  impactList(plan.turns.map((turn) => turnLine(turn, plan))),
  ...plan.notes.map((note, n) => serverText(plan.notes_said[n], note, "note")),
];

function commandOf({ release, file }, { destination, force, hold }) {
  const source = file ? `--file ${quote(file)}` : `--release ${quote(release)}`;
  const options = [destination && `--destination ${quote(destination)}`, force && "--force", hold && "--hold"];
  return ["girginosvm update apply", source, ...options].filter(Boolean).join(" ");
}

function openApplyDialog(offer, destinations) {
  if (document.querySelector("dialog[open]")) return; // a second click
  const places = new Map([...destinations, ["", t("update-apply.on-node")]]);
  const destination = selectInput("destination", [...places.keys()], (name) => places.get(name));
  const force = checkbox(t("field.update-force"), { name: "force", onchange: tryOut });
  const hold = checkbox(t("update-apply.hold"), { name: "hold" });
  const result = h("div", { class: "dry-run", role: "status" });
  const error = errorBox();
  let [hasPassed, lastRun] = [false, 0];
  force.hidden = true;
  const values = () => ({
    ...(offer.bundle ? { bundle: offer.bundle } : { release: offer.release }),
    destination: destination.firstChild.value,
    force: force.firstChild.checked,
    ...(hold.firstChild.checked && { hold: true }),
  });

  async function tryOut() {
    const run = (lastRun += 1);
    hasPassed = false;
    updateButton();
    error.clear();
    result.replaceChildren(stateMark("working", t("update-apply.trying")));
    const plan = await send("POST", APPLY_PATH, { ...values(), dry_run: true }).catch((problem) => problem);
    if (run !== lastRun) return;
    hasPassed = !(plan instanceof Error);
    result.replaceChildren(...(hasPassed ? planContent(plan) : []));
    if (!hasPassed) error.show(plan);
    if (plan.code === "update-unhealthy") force.hidden = false;
    updateButton();
  }

  const { updateButton } = confirm({
    title: t("update-apply.title", offer),
    body: [
      h("p", {}, t("update-apply.say")),
      result,
      error.box,
      force,
      labelled(t("update-apply.backup"), destination),
      hold,
    ],
    button: t("update-apply.do", offer),
    wide: "with-form",
    isReady: () => hasPassed,
    equivalent: () => ({ line: commandOf(offer, values()), method: "POST", path: APPLY_PATH, body: values() }),
    action: () => send("POST", APPLY_PATH, values()),
  });
  tryOut();
}

/** `offer`: {release}, and for an uploaded bundle also {bundle, file}. */
export const applyDialog = (offer) =>
  withDestinations((destinations) => openApplyDialog(offer, destinations), { isNeeded: false });
