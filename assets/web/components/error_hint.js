// The hint of an error. Hints name commands: one whose subject has a page in the panel becomes a link to that page.
import { t } from "../i18n.js";
import { to } from "../router.js";
import { rowsOf } from "../store.js";
import { h } from "./dom.js";

// After a colon, a command ends with its clause. In other places it may be the subject of a sentence, so only a hint
// that is one command without arguments is recognized.
const COMMAND = /((?<=: )girginosvm [a-z][^;,]*|^girginosvm (?:[a-z]+ )*(?:list|status|doctor)(?: --[a-z]+)?$)/;
const PAGES = [
  [/^node list$/, "nodes"],
  [/^(status|status --quorum|doctor)$/, "cluster"],
  [/^ha status( --replicas)?$/, "replicas"],
  [/^vm list$/, "machines"],
  [/^image list$/, "images"],
  [/^net list$/, "network"],
  [/^storage (pool|disk) list$/, "storage"],
  [/^alert list$/, "alerts"],
  [/^update (status|confirm)$/, "updates"],
  [/^vm backup list$/, "backups"],
  [/^operation list$/, "operations"],
  [/^event list$/, "events"],
  [/^plan list$/, "plans"],
  [/^(user|token) list$/, "settings"],
];
// Commands about one VM, and the tab and section of its page that do the same.
const VM_TABS = [
  [/^vm snapshot (?:rm|delete|list) (\S+)/, "backups", "snapshots"],
  [/^ha (?:unprepare|unprotect) (\S+)$/, "protection"],
];

/** [text, address] of the page that does what a command does, or nothing. */
function pageOf(words) {
  const page = PAGES.find(([pattern]) => pattern.test(words))?.[1];
  if (page) return [t(`place.${page}`), to(page)];
  const [pattern, ...place] = VM_TABS.find(([candidate]) => candidate.test(words)) ?? [];
  const vms = pattern ? [...rowsOf("vms").values()].filter((vm) => vm.name === pattern.exec(words)[1]) : [];
  return vms.length === 1 ? [t(`tab.${place.at(-1)}`), to("machines", vms[0].id, ...place)] : null;
}

function commandElement(command) {
  const [text, href] = pageOf(command.replace("girginosvm ", "").trim()) ?? [];
  const closeDialog = (event) => event.target.closest("dialog")?.close();
  return href ? h("a", { href, onclick: closeDialog }, text) : h("code", {}, command);
}

/** The content of a line with this hint. */
export const hintContent = (hint) => hint.split(COMMAND).map((part, n) => (n % 2 ? commandElement(part) : part));
