"""Whether this host can run DRBD: its programs, and a kernel module that fits the kernel."""

from __future__ import annotations

import re
import shutil
from collections.abc import Collection
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names, host_platform
from girginosvm.hypervisor.packages.kernels import way_back
from girginosvm.hypervisor.packages.versions import version_key
from girginosvm.hypervisor.process import run

_PROGRAMS: Final = ("drbdadm", "drbdsetup", "drbdmeta")
_PATH: Final = "/usr/sbin:/usr/bin:/sbin:/bin"
_MODULES: Final = Path("/lib/modules")
_STATUS: Final = Path("/proc/drbd")
_TRANSPORT: Final = Path("/sys/module/drbd_transport_tcp")
# The packages have the same ones in girginosvm.modprobe, with their reasons. A module ignores an option that it lacks.
MODULE_OPTIONS: Final = ("usermode_helper=disabled", "max_parallel_resyncs=2")
# By minor version of DRBD 9. Earlier releases can call two copies equal that differ.
_FIRST_SAFE_RELEASES: Final = {2: (9, 2, 19), 3: (9, 3, 3)}


def _install_command() -> str:
    names = host_names()
    return names.install(names.drbd) + names.drbd_source


def _loaded_release() -> tuple[int, ...]:
    try:
        match = re.match(r"version: (\d+)\.(\d+)\.(\d+)", _STATUS.read_text(encoding="ascii"))
    except OSError:
        return (0, 0, 0)
    return tuple(map(int, match.groups())) if match else (0, 0, 0)


def loaded_version() -> int:
    """Return the major version of the loaded module: 8 or 9, or 0 when none is loaded."""
    return _loaded_release()[0]


async def installed_version() -> int:
    """Return the major version of the module that the running kernel would load, or 0 if it has none."""
    try:
        major = (await run("modinfo", "--field", "version", "drbd")).out.partition(".")[0]
    except HostError:
        return 0
    return int(major) if major in ("8", "9") else 0


def require_safe_for_failover() -> None:
    """Raise HostError ``replica-unsupported`` if a failover must not rely on what the loaded module reports."""
    release = _loaded_release()
    if (9,) <= release < _FIRST_SAFE_RELEASES.get(release[1], _FIRST_SAFE_RELEASES[2]):
        raise HostError(
            "replica-unsupported",
            f"no automatic failover with DRBD {'.'.join(map(str, release))}, whose copies can differ unnoticed; "
            f"it needs 9.2.19 or 9.3.3. Run: {host_names().drbd_9_upgrade}, and restart the host",
        )


async def load() -> int:
    """Load the module, unless it is loaded, and return its major version. Raises HostError ``replica-unsupported``."""
    version = loaded_version()
    if version >= 9 and not _TRANSPORT.exists():
        await _modprobe("drbd_transport_tcp")
    elif not version:
        await _modprobe("drbd", *MODULE_OPTIONS)
        version = loaded_version()
        if version >= 9:
            await _modprobe("drbd_transport_tcp")
    return version


async def _modprobe(module: str, *options: str) -> None:
    result = await run("modprobe", module, *options)
    if result.code:
        reason = await find_problem() or _explain_refusal(result.err.strip())
        raise HostError("replica-unsupported", reason)


def _explain_refusal(message: str) -> str:
    """Return why the kernel did not take a module, and what to do, from the message of modprobe(8)."""
    if "not permitted" in message:  # systemd does not allow it to our service
        return f"the DRBD module is not loaded. Run: modprobe {host_names().drbd_module}; systemctl restart girginosvm"
    if "Key was rejected" in message or "Required key" in message:
        return (
            "Secure Boot refuses the DRBD module, because its signing key is not enrolled. Run: mokutil --import "
            f"{host_names().drbd_signing_key}, and confirm it at the next boot. ({message})"
        )
    if host_platform() == "debian":  # its module is a part of the kernel's package
        return (
            "the kernel does not load its DRBD module. If the kernel was updated, restart the host; otherwise look "
            f"for the cause in dmesg and /etc/modprobe.d. ({message})"
        )
    return (
        "the DRBD modules do not fit each other or the running kernel, as after an update. Stop the replicated VMs of "
        f"this host and run: rmmod drbd_transport_tcp drbd; modprobe drbd_transport_tcp. Or restart it. ({message})"
    )


async def find_problem() -> str:
    """Return why this host cannot use DRBD and what to do, or an empty text. Loads nothing."""
    missing = [program for program in _PROGRAMS if not shutil.which(program, path=_PATH)]
    if missing:
        return f"{missing[0]} is not installed. Run: {_install_command()}"
    if loaded_version():
        return ""
    return await find_module_problem(Path("/proc/sys/kernel/osrelease").read_text(encoding="ascii").strip())


async def find_module_problem(kernel: str) -> str:
    """Return why DRBD cannot run with this version of the kernel and what to do, or an empty text."""
    files = await run("modinfo", "--set-version", kernel, "--field", "filename", "drbd")
    if files.code:
        return describe_missing_module(kernel, _kernels_with_packaged_module())
    magic = await run("modinfo", "--set-version", kernel, "--field", "vermagic", "drbd")
    built_for = magic.out.split()[0] if magic.out.split() else ""
    # Enterprise Linux links modules of other versions there when all of their symbols fit.
    if built_for != kernel and "/weak-updates/" not in files.out:
        return (
            f"the DRBD module was built for the kernel {built_for or 'of another version'} and does not fit {kernel}. "
            f"Run: {_install_command()}"
        )
    return ""


def describe_missing_module(kernel: str, others: Collection[str]) -> str:
    """Return what to do about a kernel without DRBD, if the module is installed for the kernels ``others``."""
    oldest = min(others, key=version_key, default=kernel)
    if version_key(oldest) > version_key(kernel):
        return way_back(kernel, oldest)
    found = f", only for {', '.join(sorted(others))}" if others else ""
    return f"the DRBD module is not installed for the kernel {kernel}{found}. Run: {_install_command()}"


def _kernels_with_packaged_module() -> set[str]:
    """A module below ``kernel`` is the DRBD 8 that comes with some kernels."""
    paths = (path.relative_to(_MODULES).parts for path in _MODULES.glob("*/**/drbd.ko*"))
    return {parts[0] for parts in paths if parts[1] != "kernel"}


async def find_next_boot_problem() -> str:
    """Return why disks would not be replicated after the next boot and what to do, or an empty text.

    A new kernel is often installed before the module that fits it."""
    kernel = await _next_kernel()
    return await find_module_problem(kernel) if kernel else ""


async def _next_kernel() -> str:
    """Return the version of the kernel that the next boot uses, or an empty text when that is unknown."""
    try:
        image = (await run("grubby", "--default-kernel")).out.strip()
    except HostError:  # only Enterprise Linux and Fedora have it
        image = str(Path("/vmlinuz").resolve())
    return Path(image).name.removeprefix("vmlinuz-") if "/vmlinuz-" in image else ""
