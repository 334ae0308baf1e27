"""Questions to QEMU's monitor, for what libvirt does not offer. libvirt-python has no types, so domains are ``Any``."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt
import libvirt_qemu
import msgspec

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.shared_disks.source_xml import source_path

_NO_BACKUP: Final = (libvirt.VIR_ERR_NO_DOMAIN_BACKUP, libvirt.VIR_ERR_NO_SUPPORT)


def monitor(domain: Any, command: str, **arguments: object) -> Any:
    """Run a QMP command and return its result. Raises HostError ``libvirt-refused`` with QEMU's message."""
    return _result(command, _ask(domain, command, arguments))


def monitor_if_known(domain: Any, command: str, **arguments: object) -> None:
    """Run a QMP command as ``monitor`` does, unless this QEMU is too old to have it."""
    answer = _ask(domain, command, arguments)
    if answer.get("error", {}).get("class") != "CommandNotFound":
        _result(command, answer)


def encode_request(command: str, arguments: dict[str, object]) -> str:
    """Return a command for QEMU or a guest agent as JSON in ASCII.

    libvirt parses the command first. With json-c 0.18, it refuses each other character that is not escaped.
    """
    return json.dumps({"execute": command, "arguments": arguments}, ensure_ascii=True)


def _ask(domain: Any, command: str, arguments: dict[str, object]) -> Any:
    return msgspec.json.decode(libvirt_qemu.qemuMonitorCommand(domain, encode_request(command, arguments), 0))


def _result(command: str, answer: Any) -> Any:
    if "error" in answer:
        raise HostError("libvirt-refused", f"QEMU refused {command}: {answer['error'].get('desc', '')}")
    return answer["return"]


def block_nodes(domain: Any) -> dict[str, dict[str, Any]]:
    """Return what QEMU says about each of its disks, by path. During a backup job it describes filters instead."""
    inserted = (block["inserted"] for block in monitor(domain, "query-block") if "inserted" in block)
    return {path_of(node["file"]) or _network_path(domain, node["node-name"]): node for node in inserted}


def _network_path(domain: Any, node: str) -> str:
    """QEMU does not know our name of a pool on Ceph. libvirt names a disk's nodes after the index of its source."""
    for disk in ET.fromstring(domain.XMLDesc(0)).iterfind("devices/disk[@type='network']"):
        if any(node.startswith(f"libvirt-{source.get('index')}-") for source in disk.iterfind("source")):
            return source_path(disk)
    return ""


def path_of(name: str) -> str:
    """Return the path of a block node's file. QEMU describes one that was opened with options as nested JSON."""
    if not name.startswith("json:"):
        return name
    node = msgspec.json.decode(name[5:])
    while isinstance(node.get("file"), dict):
        node = node["file"]
    return str(node.get("filename", ""))


def has_backup_job(domain: Any) -> bool:
    """Return whether the job of a domain is a backup. libvirt has one job at a time, and one call to abort any."""
    try:
        return bool(domain.jobStats().get("operation") == libvirt.VIR_DOMAIN_JOB_OPERATION_BACKUP)
    except libvirt.libvirtError:
        if domain.isActive():
            raise
        return False


def job_socket(domain: Any) -> Path | None:
    """Return the socket of the domain's backup job, if it has one. That of another program may have an empty path."""
    try:
        server = ET.fromstring(domain.backupGetXMLDesc(0)).find("server")
    except libvirt.libvirtError as error:
        if error.get_error_code() in _NO_BACKUP or not domain.isActive():
            return None
        raise
    return Path("" if server is None else server.get("socket", ""))
