// The sections of a customer's page, in their order. Each takes the customer and returns {element, end()}.
import { customerAvailability } from "../usage/availability.js";
import { quotaSection } from "../usage/quota.js";
import { usageSection } from "../usage/usage.js";
import { projectList } from "./projects.js";
import { vmList } from "./customer_vms.js";
import { languageList } from "./mail_languages.js";
import { tenantList } from "./tenants.js";

const ofCustomer = (section) => (customer) => section({ customer: customer.id }, customer.name);

export const SECTIONS = [ofCustomer(quotaSection), vmList, tenantList, languageList, projectList, ofCustomer(usageSection), customerAvailability];
