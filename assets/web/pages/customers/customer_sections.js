// The sections of a customer's page, in their order. Each takes the customer and returns {element, end()}.
import { projectList } from "./projects.js";
import { vmList } from "./customer_vms.js";

export const SECTIONS = [vmList, projectList];
