"""What a host keeps of a connected pool until its next boot: two files that only root reads, and libvirt's secret."""

from __future__ import annotations

import base64
import binascii
import contextlib
import re
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final
from xml.sax.saxutils import escape

import libvirt
import msgspec

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.storage.ceph_access import CephAccess
from girginosvm.core.storage.shared import RBD_PREFIX, CephSettings, SharedPoolSpec
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph import causes

_MONITOR: Final = re.compile(r"([\w.-]+|\[[0-9A-Fa-f:.]+\])(:\d{1,5})?", re.ASCII)
_KEY_HEADER_BYTES: Final = 12  # type, time, and in the last two the length of what follows
# Without these limits, QEMU's programs wait 5 minutes for the monitors, and for ever for an OSD.
_CONFIG: Final = """\
[global]
mon_host = {monitors}
keyring = /dev/null
client_mount_timeout = 15
rados_mon_op_timeout = 60
rados_osd_op_timeout = 600
"""
_KEY_SECTION: Final = re.compile(r"^\[client\.(.+)\]\nkey = (.+)$", re.MULTILINE)


def checked_settings(spec: SharedPoolSpec) -> CephSettings:
    """Return the settings. Raises HostError for anything that does not fit into a line of Ceph's configuration."""
    settings = spec.settings
    if (
        not isinstance(settings, CephSettings)
        or not settings.monitors
        or not all(map(_MONITOR.fullmatch, settings.monitors))
    ):
        raise HostError("pool-unsuitable", phrase("each monitor of Ceph must be given as HOST or HOST:PORT"))
    try:
        key = base64.b64decode(spec.key, validate=True)
    except binascii.Error, ValueError:
        raise causes.wrong_key(settings) from None
    if len(key) != _KEY_HEADER_BYTES + int.from_bytes(key[_KEY_HEADER_BYTES - 2 : _KEY_HEADER_BYTES], "little"):
        raise causes.wrong_key(settings)
    return settings


def access_of(directory: Path, spec: SharedPoolSpec) -> CephAccess:
    """Return how QEMU's programs reach a pool whose files are in ``directory``."""
    return CephAccess(spec.path, checked_settings(spec), str(directory / f"{spec.path.removeprefix(RBD_PREFIX)}.conf"))


def save(access: CephAccess, spec: SharedPoolSpec) -> None:
    """Write the configuration for QEMU's programs, and the spec for the next start of the agent.

    The keys of former users stay: a worker has the user from the start of its job, and may open a further disk."""
    config = Path(access.config_file)
    text = _CONFIG.format(monitors=",".join(access.settings.monitors))
    try:
        keys = dict(_KEY_SECTION.findall(config.read_text() if path_checks.exists(config) else ""))
        keys[access.settings.user] = spec.key
        text += "".join(f"[client.{user}]\nkey = {key}\n" for user, key in keys.items())
        config.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        for file, data in ((config, text.encode()), (config.with_suffix(".json"), msgspec.json.encode(spec))):
            write_file(file.with_suffix(".new"), data)
            file.with_suffix(".new").replace(file)
    except OSError as error:
        raise disk_error("pool-unwritable", str(config), error) from error


def saved(directory: Path) -> Iterator[SharedPoolSpec]:
    """Yield the pools that an earlier agent has connected."""
    for file in sorted(path_checks.glob(directory, "*.json")):
        with contextlib.suppress(OSError, msgspec.DecodeError):  # the pool is then connected again
            yield msgspec.json.decode(file.read_bytes(), type=SharedPoolSpec)


def remove_files(access: CephAccess) -> None:
    """Delete what ``save`` has written."""
    config = Path(access.config_file)
    for suffix in (".new", ".conf", ".json"):
        config.with_suffix(suffix).unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # it has other pools
        config.parent.rmdir()


def define_secret(connection: Any, usage: str, key: str) -> None:
    """Give libvirt the key. It keeps it only in its memory, and passes it only to QEMU."""
    definition = (
        f"<secret ephemeral='yes' private='yes'><uuid>{_secret_id(usage)}</uuid>"
        f"<usage type='ceph'><name>{escape(usage)}</name></usage></secret>"
    )
    connection.secretDefineXML(definition).setValue(base64.b64decode(key))


def remove_secret(connection: Any, usage: str) -> None:
    """Take the key from libvirt, if it has it."""
    try:
        connection.secretLookupByUUIDString(_secret_id(usage)).undefine()
    except libvirt.libvirtError as error:
        if error.get_error_code() != libvirt.VIR_ERR_NO_SECRET:
            raise


def _secret_id(usage: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"urn:girginosvm:secret:{usage}"))
