"""Settings that few VMs have. A VM without a row in ``vm_option`` has the defaults."""

from __future__ import annotations

import msgspec

from girginosvm.core.host.host_types import Limits
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


class VmOptions(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings that few VMs have.

    ``iso`` is the ID of the image in the VM's drive. ``instance`` counts how often cloud-init was told to run again;
    ``network_only`` says that the last time was for the network only. ``plan`` names the plan that gave the VM its
    size. ``is_clone`` says that its user-data was written for another VM; only feature level 3 and later store it.
    """

    limits: Limits = Limits()
    iso: str = ""
    boots_iso: bool = False
    instance: int = 0
    network_only: bool = False
    plan: str = ""
    secure_boot: bool = False
    tpm: bool = False
    is_clone: bool = False


def decode_options(text: str | None) -> VmOptions:
    """Return the options that are stored as ``text``, or the defaults if there is none."""
    return msgspec.json.decode(text, type=VmOptions) if text else VmOptions()


def get_options(db: Reader | Tx, vm: str) -> VmOptions:
    """Return the options of a VM."""
    return decode_options(db.value("SELECT options FROM vm_option WHERE vm = ?", (vm,)))


def store_options(tx: Tx, vm: str, options: VmOptions) -> None:
    """Replace the options of a VM."""
    if tx.level < 3:  # a VM can come from a cluster with a higher level
        options = msgspec.structs.replace(options, is_clone=False)
    tx.execute("INSERT OR REPLACE INTO vm_option VALUES (?, ?)", (vm, msgspec.json.encode(options).decode()))
