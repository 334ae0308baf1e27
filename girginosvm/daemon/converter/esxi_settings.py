"""Knows which settings of a vmx file an import takes, and which of the others are harmless."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from girginosvm.core.converter.settings import Known, Settings

_DEVICE: Final = re.compile(r"(?:sched\.)?((?:scsi|sata|nvme|ide)\d+:\d+|ethernet\d+)\.")
_KNOWN: Final = Known(
    # These are taken.
    r"\.encoding displayname annotation numvcpus memsize firmware guestos\S* uefi\.secureboot\.enabled bios\.hddorder",
    r"(scsi|sata|nvme|ide)[\d:]+\.(present|filename|devicetype|virtualdev) sched\.[\w:]+\.throughputcap uuid\.bios",
    r"ethernet\d+\.(present|virtualdev|networkname|\w*address\w*|startconnected|dvs\.\S+|opaquenetwork\.\S+)",
    r"vhv\.enable",
    # These have remarks of their own.
    r"(pcipassthru|serial|parallel|nvdimm)[\d:]+\.\S+ vtpm\.\S+ nvram checkpoint\.\S+",
    r"cpuid\.corespersocket \S+\.sharing=multi-writer \S+\.sharedbus=(virtual|physical)",
    # These have their defaults.
    r"\S+\.present=false \S+\.shares=normal sched\.\w+\.(min|minsize)=0 sched\.\w+\.max=unlimited",
    r"sched\.cpu\.affinity=all sched\.cpu\.latencysensitivity=normal",
    r"\S+\.(sharedbus|sharing)=none \S+\.mode=persistent disk\.enableuuid=false",
    # These are about the virtual board, or the work of VMware itself.
    r"(pcibridge|vmci|hpet|floppy)\d*\.\S+ (usb|usb_xhci|ehci)(:\d+)?\.(present|devicetype|port|parent|speed)",
    r"\S+\.(pcislotnumber|saswwid|redo|ctkenabled|uptcompatibility|wakeonpcktrcv|allowguestconnectioncontrol)",
    r"(config|virtualhw|svga|mks|gui|tools|toolscripts|toolsinstallmanager|powertype|vmotion|migrate|replay)\.\S+",
    r"(numa\.autosize|sched\.swap|remotedisplay|log|vmxstats|(host|guest|user)cpuid|guestinfo\.vmtools)\.\S+",
    r"uuid\.(location|action) vc\.uuid vm\.(createdate|genidx?) sched\.cpu\.units monitor\.phys_bits_used",
    r"cleanshutdown softpoweroff extendedconfigfile evccompatibilitymode ctkenabled chipset\.onlinestandby",
    r"bios\.bootretry\.delay (vcpu|mem)\.hotadd guestinfo\.detailed\.data",
    but=r"(tools\.synctime|mks\.enable3d|remotedisplay\.vnc\.enabled)=true floppy\d+\.filetype=file",
)


def is_windows(config: Mapping[str, str]) -> bool:
    """Return whether the guest is Windows."""
    return config.get("guestos", "").lower().startswith(("win", "longhorn"))


def _is_shared(config: Mapping[str, str], disk: str) -> bool:
    bus_sharing = config.get(f"{disk.partition(':')[0]}.sharedbus", "").lower()
    return config.get(f"{disk}.sharing", "").lower() == "multi-writer" or bus_sharing in ("virtual", "physical")


def read_settings(config: Mapping[str, str], disks: Sequence[str], interfaces: Sequence[str]) -> Settings:
    """Sort the settings of a VM, except those of devices that it does not take along."""
    settings, devices = Settings(), {*disks, *interfaces}
    relevant = {key: value for key, value in config.items() if not (found := _DEVICE.match(key)) or found[1] in devices}
    settings.lose_unknown(relevant, _KNOWN)
    if is_windows(config) and "vm.genid" in config:  # Windows learns from it that it was restored
        settings.lose("vm.genid")
    settings.note_shared_disks([name for name in disks if _is_shared(config, name)])
    models = (config.get(f"{name}.virtualdev", "") for name in interfaces)
    settings.note_devices((name.rstrip("0123456789:") for name in disks), models)
    settings.keep_labels(notes=config.get("annotation", ""))
    caps = {key: config.get(key, "") for key in (f"sched.{name}.throughputcap" for name in disks)}
    settings.keep_limit("disk_iops", {key: re.sub("(?i)^off$|iops$", "", cap) for key, cap in caps.items()})
    settings.keep_uuid(config.get("uuid.bios", ""), is_in_table_order=True)
    settings.keep_nesting(config.get("vhv.enable", "").lower() == "true")
    for name in interfaces:
        settings.keep_link(is_connected=config.get(f"{name}.startconnected", "").lower() != "false")
    return settings
