// Whether a VM restarts on another node if its host fails, and the dialogs that request and end that.
import { isStale, statusKind, statusText } from "../../components/status.js";
import { isUnprotected, protectionOf, protectionState, protectionText } from "../../failover_state.js";
import { get } from "../../http.js";
import { loadTexts, t, translateMessage } from "../../i18n.js";
import { isAllowed, isAllowedEverywhere } from "../../permissions.js";
import { changeButton, vmDialog } from "./vm_dialog.js";

await loadTexts("vm");

const standbyText = ({ standby }) => standby && t("vm-failover.standby", { node: standby });

/** [shape, state, note]. Only the details have the protection of a VM without a standby node, and that of a team's VM. */
export function protectionTexts(vm, details) {
  if (protectionOf(vm) && details?.protection?.state !== "copying") {
    const state = protectionState(vm);
    return [statusKind(state), statusText(state), isUnprotected(vm) ? protectionText(vm) : standbyText(protectionOf(vm))];
  }
  if (!details) return ["unknown", t("loading")];
  const { state = "off", detail, message } = details.protection ?? {};
  const reason = (message && translateMessage(message)) ?? detail;
  if (state === "off") return ["stop", statusText("unprotected"), t("vm-failover.off")];
  if (["waiting", "copying"].includes(state)) return [state === "waiting" ? "attn" : "work", t(`protecting.${state}`), reason];
  const shown = isStale(vm) ? "unknown" : state;
  return [statusKind(shown), statusText(shown), reason || standbyText(details.protection)];
}

const isWanted = (vm, details) => Boolean(details.protect || protectionOf(vm));

const changeProtection = (vm, key, protect) =>
  changeButton(t(key), "vm.change", () => vmDialog(vm, "ChangeVm", key, { fixed: { protect }, formOptions: { only: [] } }));

const mayProtectAll = () => isAllowedEverywhere("vm.change");

/** The details of a VM with `isProtectedByDefault`, for a team: it may protect a VM only where that is the default. */
export async function withDefaultProtection(details) {
  if (mayProtectAll() || !isAllowed("vm.change", details.project)) return details;
  const query = new URLSearchParams({ project: details.project, plan: details.plan ?? "" });
  const defaults = await get(`/v1/vm-defaults?${query}`).catch(() => null);
  return { ...details, isProtectedByDefault: Boolean(defaults?.protect) };
}

const mayProtect = (details) => mayProtectAll() || details.isProtectedByDefault;

/** Nothing if protection was requested already, is not possible, or would be refused to this user. */
export const protectButton = (vm, details) =>
  details && !vm.adopted && !isWanted(vm, details) && mayProtect(details) && changeProtection(vm, "vm-protect", true);

/** Nothing unless protection was requested. */
export const unprotectButton = (vm, details) => details && isWanted(vm, details) && changeProtection(vm, "vm-unprotect", false);
