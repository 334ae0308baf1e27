"""Everything that can be wrong with a part of a node's storage: how bad it is, its text, and what to do.

The codes are stored in the log, so a released one stays. The texts have no numbers; a scan adds those as details.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.storage.health.records import HealthState, StoragePart


class Rule(NamedTuple):
    """One kind of finding. The placeholders of its advice are filled by ``advice_for``.

    A released command writes ``says`` into events, so its wording must not change."""

    state: HealthState
    says: Message
    advice: Message


_REPLACE_NOW: Final = phrase(
    "back up its VMs, move them away (girginosvm node evacuate {node}), and replace the disk", node="NODE"
)
_REPLACE_SOON: Final = phrase("check that its VMs have backups, and plan to replace the disk")
_WATCH: Final = phrase("replace the disk if the number grows; for details: smartctl -x /dev/{name}", name="NAME")
_CABLES: Final = phrase("check the cable and the controller, and replace the disk if both are fine: journalctl -k")
_ASK_DISK: Final = phrase("run on the node: smartctl -x /dev/{name}", name="NAME")
_MAKE_ROOM: Final = phrase("delete what is not needed, or enlarge it")
_DELETE_FILES: Final = phrase("delete small files that are not needed; du --inodes finds them")
_EXTEND_METADATA: Final = phrase("extend it with lvextend --poolmetadatasize +1G")
_SHOW_ARRAY: Final = phrase("follow it on the node: cat /proc/mdstat")
_REPAIR: Final = phrase("look for the cause on the node, and repair the file system: journalctl -k")

# In the order in which they are shown. The advice is that of the first finding.
RULES: Final = {
    "missing": Rule(
        "fail",
        phrase("the disk has vanished"),
        phrase("connect it again, or replace it and then repair its RAID array or run girginosvm storage pool accept"),
    ),
    "offline": Rule("fail", phrase("the kernel has taken the disk offline"), _CABLES),
    "smart-failed": Rule("fail", phrase("the disk has failed its SMART self-assessment"), _REPLACE_NOW),
    "critical-warning": Rule("fail", phrase("the disk reports a critical warning"), _REPLACE_NOW),
    "spare-exhausted": Rule("fail", phrase("the disk has too few spare blocks left"), _REPLACE_NOW),
    "raid-faulty": Rule(
        "fail",
        phrase("its RAID array no longer uses the disk"),
        phrase("replace the disk, and add the new one with mdadm --add"),
    ),
    "io-errors": Rule("fail", phrase("the kernel has logged I/O errors within the last 24 hours"), _CABLES),
    "raid-failed": Rule(
        "fail",
        phrase("the array has lost too many disks, or is not running"),
        phrase("connect the missing disks again, or restore its VMs: mdadm --detail /dev/{name}", name="NAME"),
    ),
    "raid-degraded": Rule(
        "fail",
        phrase("the array lacks a disk"),
        phrase("replace the disk, and add the new one: mdadm /dev/{name} --add DEVICE", name="NAME"),
    ),
    "pool-problem": Rule(
        "fail", phrase("the pool cannot be used"), phrase("girginosvm storage pool list shows the reason")
    ),
    "device-lost": Rule("fail", phrase("a disk below it has vanished"), _CABLES),
    "unreadable": Rule("fail", phrase("its file system or volume group cannot be read"), _REPAIR),
    "read-only": Rule("fail", phrase("its file system is read-only"), _REPAIR),
    "space-full": Rule("fail", phrase("it is full"), _MAKE_ROOM),
    "inodes-full": Rule("fail", phrase("it has no room for more files"), _DELETE_FILES),
    "metadata-full": Rule("fail", phrase("the metadata of the thin pool is nearly full"), _EXTEND_METADATA),
    "pending-sectors": Rule("warn", phrase("the disk has sectors that it cannot read"), _REPLACE_SOON),
    "media-errors": Rule("warn", phrase("the disk has had errors that it could not correct"), _WATCH),
    "reallocated-sectors": Rule("warn", phrase("the disk has replaced bad sectors"), _WATCH),
    "spare-low": Rule("warn", phrase("the disk is running out of spare blocks"), _REPLACE_SOON),
    "worn": Rule("warn", phrase("the disk is near or past the end of its rated life"), _REPLACE_SOON),
    "hot": Rule("warn", phrase("the temperature of the disk is outside its limits"), phrase("check fans and airflow")),
    "smart-timeout": Rule("warn", phrase("the disk does not answer smartctl"), _CABLES),
    "raid-rebuilding": Rule("warn", phrase("the array is being rebuilt"), _SHOW_ARRAY),
    "space-low": Rule("warn", phrase("it has little free space"), _MAKE_ROOM),
    "inodes-low": Rule("warn", phrase("it has room for few more files"), _DELETE_FILES),
    "metadata-low": Rule("warn", phrase("the metadata of the thin pool is filling up"), _EXTEND_METADATA),
    "unreachable": Rule(
        "unknown",
        phrase("the node does not answer, so the present state is unknown"),
        phrase("check its host and the network between the nodes: girginosvm node list"),
    ),
    "scan-failed": Rule(
        "unknown",
        phrase("the disks could not be scanned, so the present state is unknown"),
        phrase("run on the node: journalctl -u 'girginosvm-disks*'"),
    ),
    "smartctl-missing": Rule(
        "unknown",
        phrase("SMART cannot be read without the package smartmontools"),
        phrase("install the package smartmontools on the node"),
    ),
    "smart-unreadable": Rule("unknown", phrase("smartctl cannot read the disk"), _ASK_DISK),
    "smart-unsupported": Rule(
        "unknown",
        phrase("the disk offers no SMART data"),
        phrase(
            "for a disk behind a RAID controller, use the tool of the controller's vendor; otherwise try "
            "smartctl --smart=on"
        ),
    ),
    "asleep": Rule("unknown", phrase("the disk sleeps, and has no SMART data of the last 24 hours"), _ASK_DISK),
    "kernel-log-unreadable": Rule(
        "unknown",
        phrase("the kernel's log cannot be read, so I/O errors are not seen"),
        phrase("run on the node: journalctl -u 'girginosvm-disks*'"),
    ),
}


def rule_of(code: str) -> Rule:
    """Return the rule of a code. A node of a later release may have reported one that this release does not know."""
    return RULES.get(code) or Rule(
        "unknown", phrase("{text}", text=code), phrase("run girginosvm status --storage on that node")
    )


def title_of(part: StoragePart) -> Message:
    """Return how a text names a part."""
    match part.kind:
        case "disk" if part.serial:
            return phrase("disk {name} (serial number {serial})", name=part.name, serial=part.serial)
        case "disk":
            return phrase("disk {name}", name=part.name)
        case "raid":
            return phrase("RAID array {name}", name=part.name)
        case "pool":
            return phrase("storage pool {name}", name=part.name)
        case "database":
            return phrase("the file system of the database")
        case _:
            return phrase("the storage")


def describe(part: StoragePart) -> Message:
    """Return the name of a part and all that is wrong with it."""
    return phrase("{part}: {why}", part=title_of(part), why=clauses(rule_of(c).says for c in part.findings.split()))


def advice_for(part: StoragePart, node_name: str) -> Message:
    """Return what to do about the worst finding of a part that has one."""
    advice = rule_of(part.findings.split()[0]).advice
    names = {"node": node_name, "name": part.name}
    return Message(advice.code, {key: names[key] for key in advice.values})
