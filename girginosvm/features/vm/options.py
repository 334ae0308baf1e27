"""Settings that few VMs have. A VM without a row in ``vm_option`` has the defaults."""

from __future__ import annotations

import msgspec

from girginosvm.core.host.host_types import Limits
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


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
    options = msgspec.structs.replace(options, is_clone=_is_clone(tx, options))
    tx.execute("INSERT OR REPLACE INTO vm_option VALUES (?, ?)", (vm, msgspec.json.encode(options).decode()))


@since(level=3, before=lambda *_: False)
def _is_clone(tx: Tx, options: VmOptions) -> bool:
    """Below level 3 this is not stored, also not for a VM that comes from a cluster with a higher level."""
    return options.is_clone
