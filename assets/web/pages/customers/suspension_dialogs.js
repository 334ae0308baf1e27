// The dialogs that suspend a VM or a customer, and end that.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { loadTexts } from "../../i18n.js";

await loadTexts("customers");

const KEYS = { vm: ["vm-suspend", "vm-unsuspend"], customer: ["customer-suspend", "customer-unsuspend"] };
const whyField = () => ({ why: { type: "string", maxLength: 200, ...named("suspend-why") } });

function menuItem(noun, { id, name }, isSuspended) {
  const key = KEYS[noun][isSuspended ? 1 : 0];
  const action = `${isSuspended ? "Unsuspend" : "Suspend"}${noun === "vm" ? "Vm" : "Customer"}`;
  const extraFields = isSuspended ? {} : whyField();
  const options = { fixed: { [noun]: id }, extraFields, danger: !isSuspended };
  return [key, `${noun}.suspend`, () => keyedDialog(action, key, { name }, options), !isSuspended];
}

/** The item of `moreMenu` that suspends a VM, or ends its suspension. */
export const vmSuspensionItem = (vm) => menuItem("vm", vm, vm.suspended);

/** The same for a customer. */
export const customerSuspensionItem = (customer) => menuItem("customer", customer, customer.state === "suspended");

/** Open the dialog of that item for a VM. */
export function openVmSuspension(vm) {
  const [, , open] = vmSuspensionItem(vm);
  return open();
}
