// Destinations of backups: the list, and the dialogs that add, change, test, scan and remove one.
import { h, icon } from "../../components/dom.js";
import { choiceDialog, skipName } from "../../components/forms/choice_dialog.js";
import { keyedDialog, named, secret } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { menu } from "../../components/menu.js";
import { translatedElement } from "../../components/server_messages.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { bytes, dateTime, findText, loadErrorTexts, loadTexts, t, translateMessage } from "../../i18n.js";
import { changeButton } from "../vm/vm_dialog.js";
import { withDestinations } from "./backup_dialog.js";
import { backupPage } from "./backup_frame.js";
import { runningWork } from "./running_work.js";

// In the order of the form. A test compares them with those that the server accepts.
const FIELDS_BY_KIND = {
  local: ["path"],
  s3: [
    "url",
    "bucket",
    "bucket_in_host",
    "region",
    "path",
    "access_key",
    "secret_key",
    "ca_cert",
    "insecure",
    "connections",
    "at",
  ],
  sftp: ["host", "port", "path", "user", "password", "private_key", "host_key", "connections"],
  ftp: ["host", "port", "path", "user", "password", "ca_cert", "insecure", "connections"],
  webdav: ["url", "path", "user", "password", "ca_cert", "insecure", "connections"],
  rest: ["url", "user", "password", "ca_cert", "insecure"],
  gdrive: ["path", "client_id", "client_secret", "drive_token", "service_account", "shared_drive"],
};
const MODES = ["append_only", "read_only"];
// Under "More options", because their defaults suit most servers.
const FOLDED = ["port", "bucket_in_host", "region", "ca_cert", "insecure", "connections", "at", "shared_drive", ...MODES];
const FOLDED_FOR_S3 = ["name", "path"];
const MARKED_KINDS = ["local", "sftp", "ftp", "webdav", "rest"];
// The flag that takes each secret on the command line.
const SECRET_FLAGS = {
  password: "password-file",
  secret_key: "secret-key-file",
  client_secret: "client-secret-file",
  private_key: "private-key",
  drive_token: "drive-token",
  service_account: "service-account",
};
const FILES = ["private_key", "drive_token", "service_account", "ca_cert"];
// A form gives longer texts several lines.
const ONE_LINE = { maxLength: 999 };

const kindText = (kind) => t(`destination.kind.${kind}`);

/** Options of the form for a kind. For a destination that exists, it has only the values that the user changes. */
function formOf(kind, current = {}) {
  const overrides = { name: { default: current.name } };
  const placeholders = {};
  // The time of a bucket never changes, and neither does its mode.
  const fields = [...FIELDS_BY_KIND[kind].filter((name) => name !== "at" || !current.id), ...(current.at ? [] : MODES)];
  for (const name of fields) {
    const key = `destination-${name}`;
    const override = SECRET_FLAGS[name] ? secret(key, SECRET_FLAGS[name]) : named(key);
    if (findText(`hint.${key}-${kind}`)) override["x-form"].hint = `${key}-${kind}`;
    overrides[name] = {
      ...override,
      ...(FILES.includes(name) ? {} : ONE_LINE),
      default: current[name],
      isCurrent: true,
    };
    if (current.credentials?.includes(name) || (name === "ca_cert" && current.has_ca_cert))
      placeholders[name] = () => t("destination.unchanged");
  }
  for (const name of [...FOLDED, ...(kind === "s3" ? FOLDED_FOR_S3 : [])].filter((each) => each in overrides))
    overrides[name]["x-form"] = { ...overrides[name]["x-form"], group: "destination-more" };
  return { only: ["name", ...fields], overrides, placeholders, folded: ["destination-more"] };
}

/** The name of a new destination. Without one, a bucket lends its name. */
const nameOf = ({ name, bucket = "" }) => name || bucket.replaceAll(".", "-");

const withoutNulls = (values) => Object.fromEntries(Object.entries(values).filter(([, value]) => value !== null));

/** Say whether all nodes can use a destination, and whether its server has refused a deletion. */
async function showAccess({ name, nodes, deletion, deletion_problem: problem }) {
  const failed = nodes.filter((node) => !node.ok);
  if (!failed.length && deletion) {
    const text = `${t("destination.works", { name })} ${t(`destination.deletion.${deletion}`)}. ${problem}`.trim();
    return deletion === "refused" ? toast(text) : toast(text, "fault");
  }
  if (!failed.length) return toast(t(nodes.length ? "destination.works" : "destination.saved", { name }));
  await loadErrorTexts();
  const reasons = failed.map((node) => `${node.node}: ${translateMessage(node.problem_said) ?? node.problem}`);
  toast(`${t("destination.fails", { name })} ${reasons.join("; ")}`, "fault");
}

/** `name` is proposed, and `next(name)` is called when the destination was added. */
async function add(kind, name = "", next = () => {}) {
  await keyedDialog(
    "AddDestination",
    "destination-add",
    { kind: kindText(kind) },
    {
      fixed: { kind },
      formOptions: {
        ...formOf(kind),
        preset: { name },
        placeholders: { name: (values) => nameOf(values) },
        consequences: { bucket: (bucket, values) => bucket && t("destination.named", { name: nameOf(values) }) },
      },
      adjust: (values) => withoutNulls({ ...values, name: nameOf(values) }),
      done(answer) {
        name = answer.name;
        showAccess(answer);
      },
      afterwards: () => next(name),
    },
  );
  if (name && kind !== "s3") skipName();
}

/** Ask for the kind of a new destination, and then for its settings. `next(name)` is called when it was added. */
export async function addDestination(next) {
  await loadTexts("checklist");
  const kinds = Object.keys(FIELDS_BY_KIND).map((kind) => [kindText(kind), () => add(kind, kind === "local" ? "nas" : "offsite", next)]);
  choiceDialog(t("destination.choose"), t("destination.choose.say"), kinds);
}

const dialogFor = (destination, action, key, options = {}) =>
  keyedDialog(action, key, destination, {
    fixed: { destination: destination.id },
    shown: { destination: destination.name },
    ...options,
  });

const change = (destination) =>
  dialogFor(destination, "SetDestination", "destination-change", {
    formOptions: formOf(destination.kind, destination),
    // An emptied number of connections is no limit.
    adjust: (values) => withoutNulls(values.connections === null ? { ...values, connections: 0 } : values),
    isReady: (values) => Object.keys(values).length > 0,
    done: showAccess,
  });

/** Ask whether to try a destination on all nodes. */
export const test = (destination) =>
  dialogFor(destination, "CheckDestination", "destination-test", {
    formOptions: {
      without: MARKED_KINDS.includes(destination.kind) && destination.mode !== "read-only" ? [] : ["create_marker"],
      overrides: { create_marker: named("create-marker") },
    },
    done: showAccess,
  });

/** Ask whether to list the backups at a destination. */
export const scan = (destination) =>
  dialogFor(destination, "ScanDestination", "destination-scan", {
    formOptions: {
      without: destination.kind === "s3" && !destination.at ? [] : ["at"],
      overrides: {
        node: { "x-form": { hint: "scan-node", empty: "destination-scan.this-node" } },
        at: named("destination-at"),
      },
    },
  });

const copy = (destination) =>
  withDestinations((all) => {
    const choices = all.filter(([name]) => name !== destination.name);
    if (!choices.length) return toast(t("destination-copy.no-other"), "attn");
    dialogFor(destination, "CopyBackups", "destination-copy", {
      formOptions: {
        without: ["vm"],
        preset: { to: choices[0][0] },
        overrides: {
          to: named("copy-to", { choices }),
          node: { "x-form": { hint: "copy-node", empty: "destination-copy.any-node" } },
          bandwidth_mib_s: named("bandwidth", { "x-unit": "MiB/s" }),
        },
      },
    });
  });

const remove = (destination) =>
  dialogFor(destination, "RemoveDestination", "destination-remove", { danger: true, name: destination.name });

function spaceText({ used_bytes: used, free_bytes: free, measured_at: at }) {
  if (!at) return t("destination.not-measured");
  const words = { used: bytes(used), free: bytes(free ?? 0), time: dateTime(at) };
  return t(free === null ? "destination.used" : "destination.used-free", words);
}

/** An append-only destination counts as safe only after its server has refused a deletion. */
function deletionMark({ deletion, deletion_tested_at: at }) {
  const text = t(`destination.deletion.${deletion ?? "unknown"}`);
  const mark = stateMark(deletion === "refused" ? "done" : "attention", at ? `${text} (${dateTime(at)})` : text);
  return h("p", { class: "backup-warning" }, mark);
}

/** What the last contacts say, and why a node cannot use the destination. */
function stateLines({ state, answered_at: answeredAt, failing_since: since, failing_only_on: nodes, problem, problem_said: said }) {
  const time = since ?? answeredAt;
  const text = t(`destination.state.${state}`, { time: time ? dateTime(time) : "" });
  const where = nodes.length ? ` ${t("destination.only-on", { nodes: nodes.join(", ") })}` : "";
  const kind = { ok: "done", unknown: "unknown" }[state] ?? (nodes.length ? "attention" : "failed");
  return [h("p", { class: "backup-warning" }, stateMark(kind, text + where)), problem && detail(translatedElement(said, problem))];
}

const destinationLine = (destination) =>
  line(
    destination.name,
    [
      tag(kindText(destination.kind)),
      destination.mode !== "normal" && tag(t(`destination.mode.${destination.mode}`)),
      destination.insecure && stateMark("attention", t("destination.insecure")),
    ],
    [
      detail(h("span", { class: "mono" }, destination.location), destination.user),
      ...stateLines(destination),
      detail(spaceText(destination)),
      destination.mode === "append-only" && deletionMark(destination),
      destination.own_disk && h("p", { class: "backup-warning" }, stateMark("attention", t("destination.own-disk"))),
    ],
    [
      changeButton(t("destination-test"), "destination.test", () => test(destination), destination.name),
      moreMenu(destination.name, [
        ["vm-set", "destination.change", () => change(destination)],
        ["destination-scan", "vmbackup.scan", () => scan(destination)],
        ["destination-copy", "vmbackup.copy", () => copy(destination)],
        ["backups.remove", "destination.delete", () => remove(destination), true],
      ]),
    ],
  );

function addButton() {
  const text = t("destination-add");
  const button = writeButton(
    h("button", { type: "button", class: "btn compact" }, text, icon("down")),
    "destination.change",
  );
  const kinds = Object.keys(FIELDS_BY_KIND).map((kind) => ({ text: `${kindText(kind)}…`, action: () => add(kind) }));
  return button && menu(button, text, kinds);
}

/** The page. */
export const destinationsPage = () =>
  backupPage("destinations", () => [
    runningWork((operation) => ["backup.scan", "backup.copy"].includes(operation.kind)),
    loadedList({
      path: "/v1/backup-destinations?limit=1000",
      tables: ["destination", "destination_space", "destination_deletion", "destination_contact"],
      title: t("backups.tab.destinations"),
      lines: (destinations) => destinations.map(destinationLine),
      emptyText: t("destination.none"),
      button: addButton,
      note: t("destination.note"),
    }),
  ]);
