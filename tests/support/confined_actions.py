"""Each action that is open to tenants or to teams, with a request to try, and the reason for each difference.

``test_tenants_and_teams.py`` tries them as both. It fails for an open action that is missing here, for a difference
without a reason, and for a reason without a difference.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from tests.support.self_service import SSH_KEY


class Row(NamedTuple):
    """``fields`` are those that name no object, or whose text has ``{kind}`` for the ID of one.

    ``differs`` says why only one of the two has the action. ``portal`` is the route at which tenants read the same.
    """

    fields: dict[str, Any] = {}
    differs: str = ""
    portal: str = ""
    # What is answered although the user may send the request, because the VM is not in a state for it.
    refusal: str = ""


SOLD = "a tenant has the hardware and the addresses that its provider has sold, and a team has a quota"
ONE_VM = "the portal changes one VM at a time"
NO_COPIES = "a copy takes space and traffic that no plan sells; tenants have snapshots and backups"
NO_AUTOMATION = "the portal has no schedules and no start order; tenants use its API"
SIMPLE_FIREWALL = "the portal edits the rules as a list, and tenants cannot lock themselves out of the console"
NO_GRANTS = "the users of a customer have roles in the portal, and no grants"
HIDES_CLUSTER = "the answer tells how the cluster is built or run, which tenants must not learn"
PROVIDER_ENDS_WORK = "the portal shows operations, but has no route that cancels one"
NO_RETAINED_DISKS = "tenants are not billed for retained disks and never see them"
NO_FILES = "the portal passes no disks, files or logs through the provider's nodes"
USER_DATA_ONCE = "the portal takes user-data with a new VM only, and never shows it"
OWN_KEYS = "a user of the cluster saves keys for themselves, and a tenant for the whole customer"
OFFERED_PORTS = "ports of the nodes' addresses are offered to customers only; an operator forwards those of a team"
OWN_VPCS = "only customers have a limit of VPCs; an operator creates those of a team"
PUBLIC_NAMES = "a team's addresses are the company's, whose names its operators manage"
IN_OWN_ROUTES = "the portal has this in the answers about the customer and its VMs"


def _rows(names: str, **row: Any) -> dict[str, Row]:
    return dict.fromkeys(names.split(), Row(**row))


_PLAN = {"plan": "{plan-name}", "network": "{network}", "pool": "{pool}", "project": "{project-name}"}
_RULE = {"protocol": "tcp", "ports": "22"}

ACTIONS: dict[str, Row] = {
    # Changes that both can make
    **_rows("StartVm RebootVm PauseVm ResumeVm HibernateVm CreateSnapshot RemoveVmBackup"),
    "StopVm": Row({"force": True}),
    "DestroyVm": Row({"force": True, "purge": True}),
    "CreateVm": Row({"name": "new", **_PLAN}),
    "ChangeVm": Row({"name": "other"}),
    "RebuildVm": Row({"purge": True, "confirm": True}),
    "GrowDisk": Row({"size_gb": 2}),
    "AddSshKeys": Row({"keys": SSH_KEY}),
    "SetGuestPassword": Row({"password": "secret"}),
    "AddInterface": Row({"network": "{vpc}"}),
    "RemoveInterface": Row({"number": 1}),
    **_rows("RevertSnapshot DeleteSnapshot", fields={"snapshot": "{snapshot}"}),
    "RunVmBackup": Row({"destination": "{destination}"}),
    "RestoreBackup": Row({"name": "copy", "start": True}),
    "SetFirewall": Row({"rules": [_RULE]}),
    # Changes of teams alone
    **_rows("StartVms RebootVms SnapshotVms", differs=ONE_VM),
    **_rows("StopVms DeleteVms", fields={"force": True}, differs=ONE_VM),
    "CloneVm": Row({"name": "clone"}, NO_COPIES),
    **_rows("ExportVm RemoveExport", differs=NO_COPIES),
    "AddDisk": Row({"size_gb": 1}, SOLD),
    "DetachDisk": Row({"number": 1}, SOLD, refusal="disk-missing"),
    "ChangeInterface": Row({"number": 0, "connected": False}, SOLD),
    **_rows("AddVmAddress ResetNetwork", differs=SOLD),
    "RemoveVmAddress": Row({"address": "198.18.1.200"}, SOLD, refusal="address-unassigned"),
    **_rows("AttachDisk DeleteDisk", differs=NO_RETAINED_DISKS),
    "RunInGuest": Row({"command": ["true"]}, "the VMs of customers are refused; tenants use SSH or the console"),
    "SetUserData": Row({"user_data": "#cloud-config\n"}, USER_DATA_ONCE),
    "SetPreset": Row({"name": "web"}, SIMPLE_FIREWALL),
    "ApplyFirewall": Row(differs=SIMPLE_FIREWALL),
    "ConfirmFirewall": Row(differs=SIMPLE_FIREWALL, refusal="nothing-to-confirm"),
    "AddSchedule": Row({"action": "start", "cron": "0 3 * * *"}, NO_AUTOMATION),
    "RemoveSchedule": Row(differs=NO_AUTOMATION),
    **_rows("SetStartOrder RemoveStartOrder", fields={"after": "{other-vm}"}, differs=NO_AUTOMATION),
    "CancelOperation": Row(differs=PROVIDER_ENDS_WORK, refusal="not-cancellable"),
    "CancelVmBackup": Row(differs=PROVIDER_ENDS_WORK, refusal="not-cancellable"),
    "GrantAccess": Row({"who": "token:guest", "role": "operator"}, NO_GRANTS),
    "RevokeAccess": Row({"who": "token:guest"}, NO_GRANTS),
    # Changes of tenants alone
    "AddForward": Row({"vm": "{other-vm}", "port": 10500}, OFFERED_PORTS),
    "ChangeForward": Row({"vm_port": 22}, OFFERED_PORTS),
    "RemoveForward": Row(differs=OFFERED_PORTS),
    "CreateVpc": Row({"name": "new", "cidr": "10.0.0.0/24", "project": "{project-name}", "isolated": True}, OWN_VPCS),
    "RemoveVpc": Row(differs=OWN_VPCS, refusal="network-in-use"),
    "SetReverseName": Row({"name": "mail.example.com"}, PUBLIC_NAMES),
    "SaveSshKey": Row({"name": "new", "public_key": SSH_KEY, "fingerprint": "SHA256:b"}, OWN_KEYS),
    "RenameSshKey": Row({"name": "new"}, OWN_KEYS),
    "RemoveSshKey": Row(differs=OWN_KEYS),
    # What an agent answers or prepares for a team, and the portal for a tenant
    "ListVms": Row(portal="/v1/vms"),
    **_rows("ShowVm ListVmAddresses ListVmDisks", portal="/v1/vms/{vm}"),
    "CreateConsoleTicket": Row(differs="the portal opens the console itself, so its users need no ticket for a node"),
    "ShowVmHistory": Row(portal="/v1/vms/{vm}/metrics"),
    "ShowTraffic": Row(portal="/v1/vms/{vm}/traffic"),
    "ShowFirewall": Row(portal="/v1/vms/{vm}/firewall"),
    **_rows("ListSnapshots ListAllSnapshots", portal="/v1/vms/{vm}/snapshots"),
    "ShowSnapshot": Row({"snapshot": "{snapshot}"}, portal="/v1/vms/{vm}/snapshots"),
    **_rows("ListVmBackups ListBackupsOfVm ShowVmBackup", portal="/v1/backups"),
    **_rows("ListPlans ListImages ShowImage ListNetworks ShowNetwork", portal="/v1/offers"),
    "ListVpcs": Row(portal="/v1/vpcs"),
    **_rows("ListForwards ShowForward", portal="/v1/vms/{vm}/port-forwards"),
    "ListQuotas": Row(portal="/v1/quota"),
    "ShowQuota": Row({"project": "{project-name}"}, portal="/v1/quota"),
    **_rows("ListOperations ShowOperation", portal="/v1/operations"),
    **_rows("ListEvents FollowEvents", portal="/v1/events"),
    "ListSavedKeys": Row(portal="/v1/ssh-keys"),
    "AddSavedKey": Row({"public_key": SSH_KEY}, OWN_KEYS),
    "RenameSavedKey": Row({"name": "new"}, OWN_KEYS),
    "DeleteSavedKey": Row(differs=OWN_KEYS),
    **_rows("ListProjects ShowProject ListLeases ShowSshCommand", differs=IN_OWN_ROUTES),
    "ListGrants": Row(differs=NO_GRANTS),
    "ExplainAccess": Row({"who": "token:guest"}, NO_GRANTS),
    "ListBatchResults": Row(differs=ONE_VM),
    "ListDisks": Row(differs=NO_RETAINED_DISKS),
    "ShowUserData": Row(differs=USER_DATA_ONCE),
    "CheckPacket": Row({"remote": "192.0.2.1", "port": 22}, SIMPLE_FIREWALL),
    **_rows("ListSchedules ListAllSchedules ListStartOrder", differs=NO_AUTOMATION),
    **_rows("ListExports ShowExport DownloadExport", differs=NO_COPIES),
    **_rows("ListBackupFiles DownloadBackupFile SerialOutput ShowRestoreTestScreenshot", differs=NO_FILES),
    "ForeseePlacement": Row({"project": "{project-name}"}, HIDES_CLUSTER),
    "ShowVmSummary": Row(differs=HIDES_CLUSTER),
    "ShowVmDefaults": Row({"project": "{project-name}"}, portal="/v1/vm-defaults"),
    "PreviewRestore": Row({"name": "copy"}, HIDES_CLUSTER),
    **_rows("ListPools ListDestinations ListBackupStatus ShowDeletionRules ListVmDevices", differs=HIDES_CLUSTER),
    **_rows("ListAlerts ListVmLoad ListVmMarks ShowVmAvailability", differs=HIDES_CLUSTER),
    "ShowAlert": Row(differs=HIDES_CLUSTER, refusal="alert-missing"),
}

_WAITS = "tenants do not see this work, so all their changes wait; a team may do what leaves it as it is"
# Why a change that both can make has another result for them, by the situation of the VM.
IN_SITUATION: dict[str, dict[str, str]] = {
    "deleting": dict.fromkeys(("SetFirewall",), _WAITS),
    "migrating": dict.fromkeys(("ChangeVm", "RunVmBackup", "SetFirewall"), _WAITS),
}
