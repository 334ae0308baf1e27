// What the command palette finds besides the pages of the navigation: their tabs, forms, and tasks of the cluster.
import { loadTexts, t } from "../i18n.js";
import { places } from "../navigation.js";
import { hasPage, isAllowed, seesCluster } from "../permissions.js";
import { go, to } from "../router.js";
import { downloadCa } from "./access/cluster_ca.js";
import { downloadBundle } from "./cluster/support_bundle.js";
import { verifyEvents } from "./event_verification.js";
import { showApiAccess } from "./firewall/api_access_list.js";
import { importNetworks } from "./network/network_import.js";

await Promise.all(["admin", "customers", "grants", "racks", "upkeep"].map(loadTexts));

// Address, text, English words that find the page in each language, and its permission.
const TABS = [
  ["settings/users", "settings.people", "roles accounts unlock", "user.read"],
  ["settings/tokens", "settings.tokens", "api", "token.read"],
  ["access", "grant.members", "grants roles rights teams", "access.read"],
  ["settings/ssh-keys", "settings.ssh-keys", "ssh key"],
  ["settings/sign-in", "settings.sign-in", "login ldap openid oidc sso second factor"],
  ["settings/modules", "settings.modules", "licences licenses"],
  ["settings/safeguards", "settings.safeguards", "stricter rules"],
  ["settings", "settings.you", "password sessions second factor totp"],
  ["alerts/silences", "alerts.tab.silences", ""],
  ["alerts/rules", "alerts.tab.rules", ""],
  ["alerts/channels", "alerts.tab.channels", "e-mail webhook", "channel.read"],
  ["machines/imports", "palette.imports", "vmware proxmox ova"],
  ["replicas", "place.replicas", "protect failover ha drbd replication"],
  ["cluster/selftest", "selftest.title", "acceptance test", "selftest.read"],
  ["placement/balance", "balance.title", "balance load drs", "balance.read"],
  ["network/groups", "sg.all", "security firewall"],
  ["network/history", "history.title", "addresses"],
  ["network/hosts", "net.hosts", "interfaces cards bond bridge mtu replication address"],
  ["updates/hosts", "update.hosts", "packages patches upgrade kernel dnf apt poweroff"],
  ["cluster", "checked.encryption", "encryption wireguard"],
  ["storage/health", "palette.disk-health", "disks smart raid"],
  ["backups/status", "backups.tab.status", "overdue"],
  ["backups/policies", "backups.tab.policies", ""],
  ["backups/destinations", "backups.tab.destinations", "s3 sftp"],
  ["backups/center", "backups.tab.center", ""],
  ["backups/report", "backups.tab.report", "daily"],
  ["backups/deleted", "backups.tab.deleted", "undelete"],
  ["backups/settings", "backups.tab.site", "second site disaster"],
  ["backups/settings", "backups.tab.key", "recovery key", "recoverykey.read"],
  ["projects", "project.quotas", "quotas"],
  ["network/rdns", "net.rdns", "reverse dns ptr"],
  ["customers/portal", "customers.tab.portal", "tenant"],
  ["racks/devices", "dcim.tab.devices", ""],
  ["racks/cables", "dcim.tab.cables", ""],
];
const FORMS = [
  ["machines/new", "vm.create", "create vm"],
  ["images/new", "image.pull", "download image"],
  ["images/upload", "image.upload", "upload image iso"],
  ["images/url", "image.url", "download image iso url"],
  ["network/new", "network.create", "create network"],
  ["network/vpc/new", "vpc.create", "create vpc"],
  ["network/groups/new", "sg.create", "create security group"],
  ["storage/new", "pool.create", "add storage pool empty disks lvm ceph rbd nfs encrypt luks"],
  ["storage/lun/new", "palette.luns", "lun san iscsi fibre channel multipath wwid"],
  ["plans/new", "vm-plan.create", "create plan"],
  ["settings/users/new", "user.create", "create user"],
  ["settings/tokens/new", "token.create", "create token"],
  ["cluster/install", "install.title", "add node install"],
];
const createCustomer = async () => (await import("./customers/new_customer.js")).createCustomer();
const createProject = async () => (await import("./customers/projects.js")).createProject();
// Text, icon, English words, permission, and what it does.
const TASKS = [
  ["place.incident", "incident", "incident outage down frozen recover", "", () => go(to("incident"))],
  ["project-create", "plus", "create project", "project.create", createProject],
  ["customer-create", "plus", "create customer", "customer.create", createCustomer],
  ["event-verify", "events", "verify event log audit", "event.read", verifyEvents],
  ["net-import", "network", "import networks file", "network.create", importNetworks],
  ["api-list", "network", "guests access api", "firewall.read", showApiAccess],
  ["ca.download.long", "key", "download ca certificate", "", downloadCa],
  ["bundle.download", "down", "download support bundle doctor", "diagnostics.collect", downloadBundle],
];

/** The entries for `findPages`. Before anything is typed, only the forms are offered. */
export function furtherPages(query) {
  const forms = FORMS.map(([path, key, words]) => ({
    icon: "plus",
    name: t(key),
    words,
    address: to(...path.split("/")),
    isWrite: true,
  }));
  if (!query) return forms;
  const tabs = TABS.filter(([path, , , permission]) => hasPage(path) && isAllowed(permission)).map(([path, key, words]) => {
    const parts = path.split("/");
    const parent = places().find(({ id }) => id === parts[0]);
    return {
      icon: parent.icon,
      name: t(key),
      words: `${parts.join(" ")} ${words}`,
      parent: parent.name,
      address: to(...parts),
    };
  });
  const tasks = TASKS.filter(([, , , permission]) => seesCluster() && isAllowed(permission)).map(([key, icon, words, , action]) => ({
    icon,
    name: t(key).replace("…", ""),
    words,
    action,
    isWrite: [importNetworks, createProject, createCustomer].includes(action),
  }));
  return [...tabs, ...forms, ...tasks];
}
