// Says which page an address shows, and which module has to be loaded for it.
import { lazyModule } from "../lazy_modules.js";
import { seesCluster } from "../permissions.js";

// Returns a function that takes the arguments of the page, which is the export `name` of `file`.
function lazyPage(file, name) {
  const module = lazyModule(`pages/${file}`);
  return (...values) => ({ module, kind: `${file}#${name}`, build: () => module.exports[name](...values) });
}

// Pages are preloaded in this order, so those come first that matter when a node fails.
const overview = lazyPage("overview.js", "overviewPage");
const incident = lazyPage("incident/incident.js", "incidentPage");
const alerts = lazyPage("alert/alerts.js", "alertsPage");
const cluster = lazyPage("cluster/cluster.js", "clusterPage");
const nodes = lazyPage("node/nodes.js", "nodesPage");
const node = lazyPage("node/node.js", "nodePage");
const vms = lazyPage("vm/vms.js", "vmsPage");
const vm = lazyPage("vm/vm.js", "vmPage");
const replicas = lazyPage("ha/replicas.js", "replicasPage");
const operations = lazyPage("operations_and_events.js", "operationsPage");
const events = lazyPage("operations_and_events.js", "eventsPage");
const evacuation = lazyPage("node/evacuation.js", "evacuationPage");
const networks = lazyPage("network/networks.js", "networksPage");
const addressHistory = lazyPage("network/address_history.js", "addressHistoryPage");
const securityGroups = lazyPage("firewall/security_groups.js", "securityGroupsPage");
const securityGroup = lazyPage("firewall/security_group.js", "securityGroupPage");
const newSecurityGroup = lazyPage("firewall/security_group.js", "newSecurityGroupPage");
const storage = lazyPage("storage/storage.js", "storagePage");
const diskHealth = lazyPage("storage/disk_health.js", "diskHealthPage");
const images = lazyPage("storage/images.js", "imagesPage");
const upload = lazyPage("storage/upload.js", "uploadPage");
const imageFromUrl = lazyPage("storage/image_from_url.js", "imageFromUrlPage");
const vmBackups = lazyPage("backup/vm_backups.js", "vmBackupsPage");
const backupStatus = lazyPage("backup/backup_status.js", "backupStatusPage");
const backupReport = lazyPage("backup/backup_report.js", "backupReportPage");
const policies = lazyPage("backup/policies.js", "policiesPage");
const destinations = lazyPage("backup/destinations.js", "destinationsPage");
const centerBackups = lazyPage("backup/center_backups.js", "centerBackupsPage");
const deletedBackups = lazyPage("backup/deleted_backups.js", "deletedBackupsPage");
const backupSettings = lazyPage("backup/backup_settings.js", "backupSettingsPage");
const restored = lazyPage("backup/restored_cluster.js", "restoredClusterPage");
const customers = lazyPage("customers/customers.js", "customersPage");
const customer = lazyPage("customers/customers.js", "customerPage");
const offers = lazyPage("customers/offers.js", "offersPage");
const reverseNames = lazyPage("customers/reverse_names.js", "reverseNamesPage");
const modules = lazyPage("module/modules.js", "modulesPage");
const safeguards = lazyPage("safeguard/safeguards.js", "safeguardsPage");
const projects = lazyPage("customers/projects.js", "projectsPage");
const project = lazyPage("customers/project.js", "projectPage");
const portal = lazyPage("customers/portal.js", "portalPage");
const mail = lazyPage("customers/mail.js", "mailPage");
const maintenance = lazyPage("customers/maintenance.js", "maintenancePage");
const placementRules = lazyPage("placement/placement_rules.js", "placementRulesPage");
const sites = lazyPage("racks/sites.js", "sitesPage");
const site = lazyPage("racks/sites.js", "sitePage");
const rack = lazyPage("racks/rack.js", "rackPage");
const devices = lazyPage("racks/rack_lists.js", "devicesPage");
const cables = lazyPage("racks/rack_lists.js", "cablesPage");
const silences = lazyPage("alert/silences.js", "silencesPage");
const rules = lazyPage("alert/rules.js", "rulesPage");
const channels = lazyPage("alert/channels.js", "channelsPage");
const updates = lazyPage("update/updates.js", "updatesPage");
const hostPackages = lazyPage("hosts/packages.js", "hostPackagesPage");
const hostDevices = lazyPage("hosts/devices.js", "hostDevicesPage");
const settings = lazyPage("settings.js", "settingsPage");
const plans = lazyPage("vm/plans.js", "plansPage");
const users = lazyPage("access/users.js", "usersPage");
const tokens = lazyPage("access/tokens.js", "tokensPage");
const grants = lazyPage("access/grants.js", "grantsPage");
const ownProjects = lazyPage("access/own_projects.js", "ownProjectsPage");
const sshKeys = lazyPage("access/ssh_keys.js", "sshKeysPage");
const signInSettings = lazyPage("access/sign_in_settings.js", "signInSettingsPage");
const create = lazyPage("create.js", "createPage");
const allSnapshots = lazyPage("vm/across_vms.js", "snapshotsPage");
const allSchedules = lazyPage("vm/across_vms.js", "schedulesPage");
const imports = lazyPage("import/imports.js", "importsPage");
const importWizard = lazyPage("import/import_wizard.js", "importWizardPage");
const install = lazyPage("cluster/install.js", "installPage");
const selftest = lazyPage("cluster/selftest.js", "selftestPage");
const balance = lazyPage("placement/balance.js", "balancePage");
const join = lazyPage("cluster/join.js", "joinPage");

const BACKUP_PAGES = {
  status: backupStatus,
  report: backupReport,
  policies,
  destinations,
  center: centerBackups,
  deleted: deletedBackups,
  settings: backupSettings,
  restored,
};

const ACROSS_VMS = { snapshots: allSnapshots, schedules: allSchedules };
const ALERT_PAGES = { silences, rules, channels };
const SETTINGS_PAGES = { users, tokens, "ssh-keys": sshKeys, safeguards, modules, "sign-in": signInSettings };

const RACK_PAGES = { site, devices, cables };

// By the first part of the address; each takes the rest of it.
const CUSTOMER_PAGES = { portal, mail, maintenance };
const ROUTES = {
  overview: (rest) => (seesCluster() ? overview(rest) : ownProjects()),
  incident,
  alerts: ([tab]) => (Object.hasOwn(ALERT_PAGES, tab) ? ALERT_PAGES[tab]() : alerts()),
  machines: (rest) => (rest[0] === "imports" ? imports() : rest.length ? vm(rest) : vms()),
  nodes: ([name, part]) => (part === "evacuation" ? evacuation(name) : name ? node(name, part) : nodes()),
  cluster([form]) {
    if (form === "install") return install();
    if (form === "selftest") return selftest();
    return ["join", "witness"].includes(form) ? join(form === "witness") : cluster();
  },
  placement: ([tab]) => (tab === "balance" ? balance() : placementRules()),
  racks: ([id, part]) => (Object.hasOwn(RACK_PAGES, id) ? RACK_PAGES[id](part) : id ? rack(id, part) : sites()),
  network(rest) {
    if (rest[0] === "groups") return rest[1] ? securityGroup(rest[1]) : securityGroups();
    if (rest[0] === "rdns") return reverseNames();
    if (rest[0] === "hosts") return hostDevices(rest[1]);
    return rest[0] === "history" ? addressHistory() : networks(rest);
  },
  storage: (rest) => (rest[0] === "health" ? diskHealth(rest[1]) : storage(rest)),
  plans,
  replicas,
  images: (rest) => (rest[0] === "upload" ? upload() : rest[0] === "url" ? imageFromUrl() : images(rest)),
  backups: (rest) => (Object.hasOwn(BACKUP_PAGES, rest[0]) ? BACKUP_PAGES[rest[0]]() : vmBackups(rest)),
  projects: ([name]) => (name ? project(name) : projects()),
  access: grants,
  offers,
  customers: ([id]) => (Object.hasOwn(CUSTOMER_PAGES, id) ? CUSTOMER_PAGES[id]() : id ? customer(id) : customers()),
  operations,
  events,
  updates: ([tab]) => (tab === "hosts" ? hostPackages() : updates()),
  settings: (rest) => (Object.hasOwn(SETTINGS_PAGES, rest[0]) ? SETTINGS_PAGES[rest[0]]() : settings(rest)),
};

/** The route of an address: {module, kind, build()}, or null. `build()` makes the page once `module` is loaded. */
export function findRoute(name, rest) {
  if (!Object.hasOwn(ROUTES, name)) return null;
  if (name === "machines" && Object.hasOwn(ACROSS_VMS, rest[0])) return ACROSS_VMS[rest[0]]();
  if (rest.at(-1) !== "new" || name === "projects") return ROUTES[name](rest);
  const key = rest.length > 1 ? rest[0] : name;
  if (key === "imports") return importWizard();
  return key === "groups" ? newSecurityGroup() : create(key);
}
