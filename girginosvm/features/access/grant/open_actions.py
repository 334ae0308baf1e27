"""The actions that a role in a project allows. All other actions and fields need a role in the whole cluster.

Left out are the fields that choose a host, reach into a network that others use (addresses, MAC addresses, VLANs), lift
a limit, or concern billing. Tables that a query reads need their condition in ``visible_rows``.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.core.action import ListParameters, Request


class Open(NamedTuple):
    """How users of projects may use an action. The fields of its path and those of every list are always open."""

    fields: str = ""
    # The query calculates with the rows of all projects, such as free memory, and answers only about its own objects.
    reads_all: bool = False
    # The handler asks other nodes for data of their hosts, as a viewer, and answers only about its own objects.
    asks_nodes: bool = False
    # From this feature level on, all nodes check the project of its objects when they apply the command.
    level: int = 1


_HARDWARE: Final = "plan memory_mb firmware secure_boot tpm project anti_affinity anti_affinity_soft"
_SETTINGS: Final = f"{_HARDWARE} name vcpu os disk_bus nic_model second_iso tags notes protect"
_PLACE: Final = "image disk_gb network pool location"
_RESTORE: Final = "name replace purge pool networks start live disks"

OPEN_ACTIONS: Final[dict[str, Open]] = {
    # Projects, and what they can use
    **dict.fromkeys(("ListProjects", "ShowProject", "ListQuotas", "ListGrants", "ListPlans"), Open()),
    **dict.fromkeys(("ListImages", "ShowImage", "ListNetworks", "ShowNetwork", "ListVpcs", "ListLeases"), Open()),
    **dict.fromkeys(("ListForwards", "ShowForward", "ListSavedKeys", "DeleteSavedKey"), Open()),
    **dict.fromkeys(("ListPools", "ListDestinations"), Open()),
    "ShowQuota": Open("project"),
    "GrantAccess": Open("who project role"),
    "RevokeAccess": Open("who project"),
    "ExplainAccess": Open("who vm"),
    "AddSavedKey": Open("public_key name"),
    "RenameSavedKey": Open("name"),
    # The life of a VM
    **dict.fromkeys(("ShowVm", "StartVm", "ShowSshCommand", "ShowUserData"), Open()),
    "ListVms": Open("foreign tags projects plans nodes vms match"),
    "ForeseePlacement": Open(f"{_HARDWARE} {_PLACE} name vcpu tags firewall protect", reads_all=True),
    "ShowVmDefaults": Open("project plan network", reads_all=True),
    "ShowVmSummary": Open("clone pool", reads_all=True),
    "CreateVm": Open(f"{_SETTINGS} {_PLACE} firewall full_copy ssh_keys saved_keys password user_data start"),
    "CloneVm": Open("name snapshot start pool"),
    "ChangeVm": Open(f"{_SETTINGS} iso boot boot_disks delete_protection start_after"),
    "RebuildVm": Open("image purge confirm ssh_keys password"),
    "StopVm": Open("graceful force after_s"),
    "RebootVm": Open("force"),
    **dict.fromkeys(("PauseVm", "ResumeVm"), Open()),
    "HibernateVm": Open("discard_memory"),
    "DestroyVm": Open("purge force purge_after"),
    "StartVms": Open("vms"),
    "StopVms": Open("vms graceful force after_s"),
    "RebootVms": Open("vms force"),
    "DeleteVms": Open("vms purge force purge_after"),
    # Its guest
    "CreateConsoleTicket": Open("kind"),
    "SerialOutput": Open("follow tail"),
    "AddSshKeys": Open("keys user"),
    "SetGuestPassword": Open("password user"),
    "RunInGuest": Open("command input timeout_s"),
    "SetUserData": Open("user_data"),
    "ResetNetwork": Open("snapshot"),
    # Its disks, interfaces and firewall
    **dict.fromkeys(("ListVmAddresses", "ShowFirewall", "ConfirmFirewall"), Open()),
    "ListVmDevices": Open(reads_all=True),
    "ListVmDisks": Open(asks_nodes=True),
    "AddDisk": Open("size_gb pool"),
    "GrowDisk": Open("size_gb number"),
    "DetachDisk": Open("number purge"),
    "ListDisks": Open(),
    "AttachDisk": Open("disk pool replace", level=5),
    "DeleteDisk": Open(level=5),
    "AddInterface": Open("network"),
    "ChangeInterface": Open("number network connected reset_network"),
    "RemoveInterface": Open("number"),
    "AddVmAddress": Open("ipv6 number reset_network"),
    "RemoveVmAddress": Open("address number reset_network"),
    "SetFirewall": Open("document rules groups default_in default_out confirm_within revision"),
    "SetPreset": Open("name confirm_within"),
    "ApplyFirewall": Open("end_connections"),
    "CheckPacket": Open("remote port protocol direction interface", reads_all=True),
    # Snapshots, schedules and start order
    **dict.fromkeys(("ListSnapshots", "ListAllSnapshots", "ShowSnapshot", "DeleteSnapshot"), Open()),
    **dict.fromkeys(("ListSchedules", "RemoveSchedule", "RemoveStartOrder"), Open()),
    "CreateSnapshot": Open("name memory note"),
    "SnapshotVms": Open("vms name memory note"),
    "RevertSnapshot": Open("memory"),
    "ListAllSchedules": Open("without"),
    "AddSchedule": Open("what cron keep schedule_zone"),
    "ListStartOrder": Open("vm"),
    "SetStartOrder": Open("ready delay_s timeout_s"),
    # Backups and exports
    **dict.fromkeys(("ListBackupsOfVm", "ShowVmBackup", "CancelVmBackup", "RemoveVmBackup"), Open()),
    **dict.fromkeys(("ShowRestoreTestScreenshot", "ShowDeletionRules"), Open()),
    **dict.fromkeys(("ListExports", "ShowExport", "DownloadExport", "RemoveExport"), Open()),
    **dict.fromkeys(("ListBackupFiles", "DownloadBackupFile"), Open("path filesystem")),
    "ListVmBackups": Open("vm"),
    "ListBackupStatus": Open("with_ok"),
    "RunVmBackup": Open("destination verify full"),
    "PreviewRestore": Open(_RESTORE, reads_all=True),
    "RestoreBackup": Open(_RESTORE),
    "ExportVm": Open("type disk"),
    # What has happened
    **dict.fromkeys(("ListOperations", "ShowOperation", "ListBatchResults", "CancelOperation"), Open()),
    **dict.fromkeys(("ListEvents", "ShowAlert"), Open()),
    "FollowEvents": Open("since"),
    "ListAlerts": Open("all"),
    "ListVmLoad": Open("by count"),
    "ShowVmHistory": Open("range", asks_nodes=True),
    "ListVmMarks": Open("range", reads_all=True),
    "ShowTraffic": Open(reads_all=True),
    "ShowVmAvailability": Open("month", reads_all=True),
}


def open_fields(kind: type[Request]) -> list[str]:
    """Return the fields of an open action that users of projects may set."""
    of_lists = ListParameters.__struct_fields__ if issubclass(kind, ListParameters) else ()
    return [*kind.action.path_fields, *OPEN_ACTIONS[kind.action.name].fields.split(), *of_lists]
