// Which actions the user's role allows. The server decides (core/access.py); the panel hides buttons that the server
// would refuse. A test compares the two.
import { currentUser } from "./http.js";

const ADMIN_NOUNS = ["user", "token", "session", "settings"];
const ADMIN_READS = ["user.read", "token.read"];
const ADMIN_ACTIONS = [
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
  "plans/new": "plan.change",
  "settings/plans/new": "plan.change",
  "settings/users/new": "user.create",
  "settings/tokens/new": "token.create",
  "cluster/join": "membership.join",
  "cluster/witness": "membership.join",
  "cluster/install": "installation.create",
};

/** Whether `role` may use actions that require `permission`. */
export function roleAllows(role, permission) {
  const [noun, verb] = permission.split(".");
  if (verb === "report") return false;
  if (role === "admin" || noun === "self") return true;
  if (ADMIN_READS.includes(permission) || ADMIN_ACTIONS.includes(permission)) return false;
  return verb === "read" || (role === "operator" && !ADMIN_NOUNS.includes(noun));
}

/** Whether the user has a permission. True if none is required, and while the role is unknown. */
export function isAllowed(permission = "") {
  const role = currentUser()?.role;
  return !permission || !role || roleAllows(role, permission);
}

/** Whether the user may send the form at this address; any other address is open to all. */
export const mayOpenForm = (address) => isAllowed(FORM_PERMISSIONS[address.replace(/^#\//, "").split("?")[0]]);
