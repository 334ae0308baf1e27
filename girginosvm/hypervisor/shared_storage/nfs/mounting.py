"""Mounts an NFS export so that the locks of QEMU protect its disks, and says why that fails."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import socket
from collections.abc import Set
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names
from girginosvm.core.storage.shared import NfsSettings
from girginosvm.core.system.server_connection import Connection, SendError
from girginosvm.core.system.threads import in_own_thread
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor import process, selinux, systemd_units
from girginosvm.hypervisor.shared_storage.nfs import mount_table

_PORT: Final = 2049
_TIMEOUT_S: Final = 30
_LOOKUP_S: Final = 2
_VERSIONS: Final = ("vers=4.2", "vers=4.1")
# No name or size is cached, since other nodes change them. timeo also limits the pause between attempts to reconnect.
_OPTIONS: Final = "rw,hard,timeo=100,retry=0,fg,lookupcache=none,actimeo=0,nosuid,nodev,noexec"
# A server that stores labels would let one node's libvirt take a disk away from the guest on another.
_CONTEXT: Final = ",context=system_u:object_r:nfs_t:s0"
_UNSAFE: Final = frozenset({"soft", "softerr", "nolock", "nocto", "local_lock=all", "local_lock=posix"})
_HELPERS: Final = (Path("/usr/sbin/mount.nfs"), Path("/sbin/mount.nfs"))
_CLIENT_NAME: Final = Path("/sys/fs/nfs/net/nfs_client/identifier")
_RECOVERS_LOCKS: Final = Path("/sys/module/nfs/parameters/recover_lost_locks")
_QEMU_MAY_USE_NFS: Final = Path("/sys/fs/selinux/booleans/virt_use_nfs")


async def run_on_host(*argv: str) -> str:
    """Run a program outside of the agent's mount namespace and limits. Returns why it has failed, or an empty text."""
    if not systemd_units.has_systemd():
        result = await process.run(*argv, timeout_s=_TIMEOUT_S)
        return (result.err.strip() or f"exit code {result.code}") if result.code else ""
    unit = f"girginosvm-nfs-{secrets.token_hex(6)}"
    properties = ("Type=oneshot", f"TimeoutStartSec={_TIMEOUT_S}", "TimeoutStopSec=2", f"SyslogIdentifier={unit}")
    result = await process.run(
        *("systemd-run", "--quiet", "--collect", f"--unit={unit}", "--setenv=LC_ALL=C"),
        *(f"--property={each}" for each in properties),
        *("--", *(word.replace("$", "$$") for word in argv)),
        timeout_s=_TIMEOUT_S + 10,
    )
    if not result.code:
        return ""
    await process.run("journalctl", "--sync")
    output = await process.run("journalctl", "--quiet", "--boot", "--output=cat", f"--identifier={unit}")
    return output.out.strip() or result.err.strip() or f"exit code {result.code}"


async def mount(settings: NfsSettings, point: Path, node: str) -> None:
    """Mount an export with the newest version that its server has. Raises HostError as ``SharedPools.connect`` does."""
    source = mount_table.source_of(settings)
    options = _OPTIONS + (_CONTEXT if selinux.is_enabled() else "")
    await _require_server(settings.server.strip("[]"))
    try:
        await _prepare_client(node)
        point.mkdir(mode=0o500, exist_ok=True)
        for version in _VERSIONS:
            reason = await run_on_host("mount", "-t", "nfs", "-o", f"{version},{options}", "--", source, str(point))
            if "not supported" not in reason:
                break
    except HostError as error:
        if error.code != "program-timeout":
            raise
        reason = error.detail
    if mount_table.options_of(point) is None:
        raise mount_error(source, reason)


async def unmount(point: Path) -> None:
    """Remove a mount and its mount point, also while its server hangs. Programs keep the files that they have open."""
    reason = ""
    if mount_table.options_of(point) is not None:
        with contextlib.suppress(HostError):  # the kernel removes the mount first, and may then wait for the server
            reason = await run_on_host("umount", "--lazy", "--no-canonicalize", "--internal-only", str(point))
    if mount_table.options_of(point) is not None:
        raise HostError("program-failed", phrase("cannot unmount {path}: {reason}", path=str(point), reason=reason))
    with contextlib.suppress(OSError):
        point.rmdir()


async def require_present_address(settings: NfsSettings, point: Path) -> None:
    """Raise HostError if the name of a server no longer has the address that the kernel keeps for its mount.

    Call it only for a mount that does not answer: some servers give each client another address. The mount is not
    replaced, since its guests would keep the old one, and would no longer be shown as waiting."""
    server, options = settings.server.strip("[]"), mount_table.options_of(point) or ()
    mounted = next((option.removeprefix("addr=") for option in options if option.startswith("addr=")), "")
    if mounted in ("", server):
        return
    try:
        found = await asyncio.wait_for(in_own_thread(lambda: socket.getaddrinfo(server, _PORT), "nfs"), _LOOKUP_S)
    except OSError, UnicodeError:
        return
    if mounted not in (present := sorted({str(address[0]) for *_, address in found})):
        detail = phrase(
            "{export} does not answer at {old}, where this node has mounted it, and its name now leads to {new}; if "
            "the server has moved for good, reboot this host",
            export=mount_table.source_of(settings),
            old=mounted,
            new=", ".join(present),
        )
        raise HostError("pool-unavailable", detail)


def require_safe(source: str, options: Set[str]) -> None:
    """Raise HostError ``pool-unsuitable`` if two hosts could write to one disk, or a write could be lost."""
    unsafe = (options & _UNSAFE) | {each for each in options if each.startswith("vers=") and each not in _VERSIONS}
    if unsafe:
        detail = phrase(
            "{export} is mounted with {options}, which does not protect disks; remove that from /etc/nfsmount.conf",
            export=source,
            options=", ".join(sorted(unsafe)),
        )
        raise HostError("pool-unsuitable", detail)
    if _read(_RECOVERS_LOCKS) == "Y":
        detail = phrase(
            "this host reclaims lost NFS locks, so a guest could write after its failover; turn recover_lost_locks "
            "of the kernel module nfs off"
        )
        raise HostError("pool-unsuitable", detail)


def mount_error(source: str, output: str) -> HostError:
    """Return the error for the output of mount.nfs(8)."""
    if "not supported" in output:
        detail = phrase(
            "the server of {export} has neither NFS 4.2 nor 4.1; turn one of them on, since the locks of older "
            "versions do not protect disks",
            export=source,
        )
        return HostError("pool-unsuitable", detail)
    if "No such file or directory" in output:
        detail = phrase(
            "the server has no export {export} for this node; check its path and its clients there (exportfs -v)",
            export=source,
        )
        return HostError("pool-unsuitable", detail)
    if "access denied" in output or "not permitted" in output:
        detail = phrase("this node may not mount {export}; add its address to the clients of the export", export=source)
        return HostError("pool-access-denied", detail)
    return HostError("pool-unavailable", phrase("cannot mount {export}: {reason}", export=source, reason=output[-300:]))


async def _require_server(server: str) -> None:
    """The kernel would try for minutes, and then name no cause."""

    def connect() -> None:
        with contextlib.closing(Connection()) as connection:
            connection.open(server, _PORT).close()

    reason: Message | str
    try:
        await asyncio.wait_for(in_own_thread(connect, "nfs"), _TIMEOUT_S)
    except SendError as error:
        reason = error.reason
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or str(error) or "timed out"
    else:
        return
    detail = phrase(
        "cannot reach the NFS server {server} on TCP port 2049: {reason}; check its address, service and firewall",
        server=server,
        reason=reason,
    )
    raise HostError("pool-unavailable", detail)


async def _prepare_client(node: str) -> None:
    """A server takes two hosts with one name for a client that has restarted, and drops its locks."""
    if not any(helper.exists() for helper in _HELPERS):
        raise HostError(
            "pool-unsuitable",
            phrase("this node has no NFS client; install the package {package}", package=host_names().nfs_client),
        )
    if not _CLIENT_NAME.exists() and (reason := await run_on_host("modprobe", "nfsv4")):
        raise HostError("pool-unsuitable", phrase("the kernel of this node has no NFS 4: {reason}", reason=reason))
    _CLIENT_NAME.write_text(f"girginosvm-{node}")
    if _read(_QEMU_MAY_USE_NFS).startswith("0") and (reason := await run_on_host("setsebool", "virt_use_nfs", "on")):
        detail = phrase("SELinux keeps QEMU from NFS ({reason}); run: setsebool -P virt_use_nfs on", reason=reason)
        raise HostError("pool-unsuitable", detail)


def _read(path: Path) -> str:
    with contextlib.suppress(OSError):
        return path.read_text().strip()
    return ""
