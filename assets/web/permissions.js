// Which actions the user's role allows. The server decides (core/access.py); the panel hides buttons that the server
// would refuse. A test compares the two.
import { currentUser } from "./http.js";

const ADMIN_NOUNS = ["user", "token", "session", "settings"];
const ADMIN_READS = ["user.read", "token.read"];
const ADMIN_ACTIONS = [
  "access.read",
  "access.change",
  "passthrough.change",
  "membership.token",
  "membership.join",
  "membership.leave",
  "membership.remove",
  "cluster.recover",
  "selftest.read",
  "selftest.run",
  "center.promote",
  "center.demote",
  "center.certificate",
  "event.retain",
  "ha.arm",
  "balance.configure",
  "plan.change",
  "processor.override",
  "offer.change",
  "module.change",
  "portal.change",
  "mail.change",
  "firewall.enforce",
  "forward.change",
  "firewall.expose",
  "pool.create",
  "overcommit.set",
  "network.create",
  "arpguard.change",
  "installation.create",
  "installation.read",
  "destination.change",
  "destination.test",
  "destination.delete",
  "recoverykey.read",
  "recoverykey.show",
  "recoverykey.change",
  "restore.read",
  "restore.confirm",
  "restore.vms",
  "secondsite.change",
  "vmbackup.scan",
  "vmbackup.copy",
  "backupdeletion.change",
  "backuppolicy.change",
  "backup.create",
  "backup.delete",
  "backup.download",
  "backup.restore",
  "alert.configure",
  "checklist.change",
  "safeguard.change",
  "defaults.change",
  "channel.read",
  "channel.change",
  "channel.test",
  "channel.delete",
  "nodelog.read",
  "provider.read",
  "provider.change",
  "provider.test",
  "provider.delete",
  "signin.change",
  "update.apply",
  "update.configure",
  "host.manage",
  "packages.check",
  "cluster.encrypt",
  "script.announce",
  "uefi.reset",
  "image.download",
  "diagnostics.collect",
];
// Forms, and the permission to send each.
const FORM_PERMISSIONS = {
  "machines/new": "vm.create",
  "images/new": "image.create",
  "images/upload": "image.create",
  "images/url": "image.download",
  "network/new": "network.create",
  "network/vpc/new": "network.create",
  "network/groups/new": "firewall.change",
  "storage/new": "pool.create",
  "storage/empty/new": "pool.create",
  "storage/ceph/new": "pool.create",
  "storage/nfs/new": "pool.create",
  "storage/lun/new": "pool.create",
  "plans/new": "plan.change",
  "settings/users/new": "user.create",
  "settings/tokens/new": "token.create",
  "cluster/join": "membership.join",
  "cluster/witness": "membership.join",
  "cluster/install": "installation.create",
};
// The pages of a user who has only roles in projects: those of the account, and those that need a project.
const ACCOUNT_PAGES = /^(overview|settings)?$/;
const PROJECT_PAGES =
  /^(machines(?!\/imports)(\/.*)?|(operations|events)(\/.*)?|alerts|storage(\/kept)?|backups(\/[0-9a-f-]{36})?|projects(\/[^/]+)?|access|settings\/ssh-keys)$/;
const NO_ACCESS = { projects: {}, actions: {}, pools: [], destinations: [] };
let shownProject = "";

/** Whether `role` may use actions that require `permission`. */
export function roleAllows(role, permission) {
  const [noun, verb] = permission.split(".");
  if (verb === "report") return false;
  if (role === "admin" || noun === "self") return true;
  if (role === "none" || ADMIN_READS.includes(permission) || ADMIN_ACTIONS.includes(permission)) return false;
  return verb === "read" || (role === "operator" && !ADMIN_NOUNS.includes(noun));
}

/** The user's roles in single projects, and what such roles allow, as `GET /v1/access/own` has answered. */
export const ownAccess = () => currentUser()?.access ?? NO_ACCESS;

/** Whether the user sees the whole cluster, and not only some projects. */
export const seesCluster = () => currentUser()?.role !== "none";

/** Whether the user's role in the whole cluster has a permission. True if none is required, and while it is unknown. */
export function isAllowedEverywhere(permission = "") {
  const role = currentUser()?.role;
  return !permission || !role || roleAllows(role, permission);
}

/** Name the project whose object the page shows, or none. `isAllowed` then answers for it. */
export function showProject(project = "") {
  shownProject = project;
}

/** The projects in which a grant gives the user a permission. */
export function projectsWith(permission) {
  const { projects, actions } = ownAccess();
  if (!Object.values(actions).some((action) => action.permission === permission)) return [];
  return Object.keys(projects).filter((name) => roleAllows(projects[name], permission));
}

/** Whether the user has a permission in a project; without one, in any project. */
export const isAllowed = (permission = "", project = shownProject) =>
  isAllowedEverywhere(permission) || projectsWith(permission).some((name) => !project || name === project);

/** Whether the user may read the list at this path, as far as that depends on seeing the whole cluster. */
export const mayList = (path) =>
  seesCluster() || Object.values(ownAccess().actions).some((action) => action.method === "GET" && action.path === path);

/** The options of a form for an action, without the fields and projects that the user's grants do not cover. */
export function withinGrants(name, schema, options) {
  const action = ownAccess().actions[name];
  if (!action || isAllowedEverywhere(action.permission)) return options;
  // The list of retained disks leads to a new VM on the node of one, which the server allows.
  const isOpen = (field) => action.fields.includes(field) || (name === "CreateVm" && field === "node" && options.preset?.node);
  const closed = Object.keys(schema.properties).filter((field) => !isOpen(field));
  const projects = projectsWith(action.permission);
  const choices = projects.map((project) => [project, project]);
  const project = { choices, ...options.overrides?.project };
  // A new VM needs a project. Other actions keep the present one.
  const preset = name === "CreateVm" ? { project: projects[0], ...options.preset } : options.preset;
  if (name === "CreateVm") project["x-form"] = { group: "what" };
  const node = preset?.node ? { node: { choices: [[preset.node, preset.node]] } } : {};
  return { ...options, preset, without: [...(options.without ?? []), ...closed], overrides: { ...options.overrides, project, ...node } };
}

const pathOf = (address) => address.replace(/^#\/?/, "").split("?")[0];

/** Whether the page at this address is one that the user has. */
export const hasPage = (address) =>
  seesCluster() || ACCOUNT_PAGES.test(pathOf(address)) || (PROJECT_PAGES.test(pathOf(address)) && isAllowed("vm.read", ""));

/** Whether the user has the page at this address, and may send it if it is a form. */
export const mayOpenForm = (address) => hasPage(address) && isAllowed(FORM_PERMISSIONS[pathOf(address)], "");
