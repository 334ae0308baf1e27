// The dialog that creates a customer. Projects, the settings and the search open it too.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { loadTexts } from "../../i18n.js";
import { go, to } from "../../router.js";
import { proposeQuota } from "../usage/quota.js";
import { showFailure } from "../vm/vm_dialog.js";

await loadTexts("customers");

/** The settings of a customer, each with the value that an empty field stands for. */
export const SETTINGS = { name: "", email: "", external_id: "", self_service: false, require_second_factor: false, notes: "" };
/** The overrides of a form for these fields of a customer. */
export const labelled = (names) => Object.fromEntries(names.map((name) => [name, named(`customer-${name}`)]));

/** With self-service the dialog also shows a quota, which is set by a second request. */
function createDialog(quota) {
  const { preset, placeholders } = quota;
  let typed = {};
  keyedDialog("CreateCustomer", "customer-create", {}, {
    extraFields: quota.schemas,
    formOptions: { overrides: labelled([...Object.keys(SETTINGS), "project"]), preset, placeholders },
    adjust(values) {
      typed = values;
      return Object.fromEntries(Object.entries(values).filter(([name]) => !(name in quota.schemas)));
    },
    isReady: (values) => !values.self_service || quota.isValid(typed),
    async done(customer) {
      if (customer.self_service) await quota.save(customer, typed).catch(showFailure);
      go(to("customers", customer.id));
    },
  });
}

/** Open the dialog for a new customer. */
export const createCustomer = () => proposeQuota().then(createDialog, showFailure);
