"""Runs apt with the host's own repositories, keys, priorities and holds, and so that nothing asks a question."""

from __future__ import annotations

import asyncio
import re
import shlex
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.packages.apt import dpkg_database, output, running_services
from girginosvm.hypervisor.packages.apt.dpkg_database import State
from girginosvm.hypervisor.packages.apt.output import Offer, Transaction
from girginosvm.hypervisor.packages.manager import CHECK_S, DOWNLOAD_S, INSTALL_S, OnOutput, lock_holder
from girginosvm.hypervisor.process import ProcessResult, run, run_checked

_PATH: Final = f"{running_services.FOLDER}:/usr/sbin:/usr/bin:/sbin:/bin"
_ENVIRONMENT: Final = {
    "DEBIAN_FRONTEND": "noninteractive",
    "UCF_FORCE_CONFFOLD": "1",
    "APT_LISTCHANGES_FRONTEND": "none",
    "APT_LISTBUGS_FRONTEND": "none",
    "NEEDRESTART_SUSPEND": "1",
}
# A changed configuration file stays, and each file is flushed. These come after those of the host, and so prevail.
_DPKG_OPTIONS: Final = ("--refuse-confnew,confask,unsafe-io", "--force-confdef,confold")
_SWITCHED_OFF: Final = (
    "allow-change-held-packages allow-downgrades allow-remove-essential AllowUnauthenticated Assume-No "
    "AutomaticRemove Download-Only Fix-Broken Fix-Missing force-yes Print-URIs ReInstall Simulate Trivial-Only"
)
# These replace what apt.conf says, since another value would change the output or the effect of a command.
_SETTINGS: Final = (
    *(f"APT::Get::{name}=false" for name in _SWITCHED_OFF.split()),
    *(f"DPkg::Options::={option}" for option in _DPKG_OPTIONS),
    "APT::Get::Assume-Yes=true",
    "APT::Get::Download=true",
    "APT::Get::Upgrade=true",
    "APT::Get::Upgrade-By-Source-Package=false",
    "APT::Cmd::Pattern-Only=true",
    "APT::Color=false",
    "APT::Ignore-Hold=false",
    "APT::Install-Recommends=false",
    "APT::Install-Suggests=false",
    f"DPkg::Path={_PATH}",
    "DPkg::Use-Pty=false",
    "quiet=1",
)
_OPTIONS: Final = tuple(f"--option={setting}" for setting in _SETTINGS)
_UPGRADE: Final = ("install", "--only-upgrade", "--mark-auto")  # each package keeps its mark, automatic or manual
_CACHE: Final = Path("/var/cache/apt/archives")
_LOCKS: Final = (*dpkg_database.LOCKS, Path("/var/lib/apt/lists/lock"), _CACHE / "lock")
_LOCK_WAIT_S: Final = 300
_MAX_BYTES: Final = 16 << 20


def repair_commands(packages: Sequence[Package], state: State) -> list[str]:
    """Return the lines of a script that completes an interrupted upgrade to these versions.

    Debian drops a version when it is replaced. Then the script only makes the packages consistent."""
    lines = [shlex.join(("export", f"PATH={_PATH}", *(f"{name}={value}" for name, value in _ENVIRONMENT.items())))]
    for name in state.half_unpacked_new:  # apt does not unpack such a package again, but installs it if it is missing
        flag = shlex.join(("dpkg-query", "--show", "--showformat=${db:Status-Eflag}", name))
        remove = shlex.join(("dpkg", "--remove", "--force-remove-reinstreq,depends", name))
        lines.append(f'[ "$({flag})" != reinstreq ] || {remove}')
    configure = shlex.join(("dpkg", *_DPKG_OPTIONS, "--configure", "--pending"))
    install = ("run_apt", *_UPGRADE, "--fix-broken", "--no-remove", "--reinstall")
    named = set(map(dpkg_database.apt_name, packages))
    exact = shlex.join((*install, *_exactly(packages), *(name for name in state.half_unpacked if name not in named)))
    return [
        *lines,
        f'run_apt() {{ apt-get {shlex.join(_OPTIONS)} "$@"; }}',
        f"{configure} || true # it fails for a package that apt has to unpack again",
        f"{exact} || {{ run_apt update; {shlex.join((*install, *state.half_unpacked))}; }}",
    ]


def delete_downloads(packages: Iterable[Package]) -> None:
    """Delete these packages from apt's cache. apt itself deletes only what the same command has downloaded."""
    for package in packages:
        (_CACHE / f"{package.name}_{package.version.replace(':', '%3a')}_{package.arch}.deb").unlink(missing_ok=True)


def describe_lock(program: str, process: int) -> str:
    """Return the error for a job that has waited in vain for another program."""
    return (
        f"{program} (process {process}) has locked the packages of this host, and has not ended in time. "
        "Try again when it has ended; do not kill it"
    )


class Apt:
    """``on_output`` gets what apt writes. Each method raises HostError with apt's own message."""

    def __init__(self, on_output: OnOutput) -> None:
        self._on_output = on_output

    async def wait_for_locks(self) -> None:
        """Wait until no other program, such as unattended-upgrades, uses apt or dpkg.

        apt itself would wait for only two of its four locks."""
        if _lock_holder() is None:
            return
        setting = re.search(r"'(\d+)'", await run_checked("apt-config", "shell", "wait", "DPkg::Lock::Timeout"))
        deadline_s = time.monotonic() + (int(setting[1]) if setting else _LOCK_WAIT_S)
        self._on_output(b"Waiting for another program that uses apt or dpkg.\n")
        while (process := _lock_holder()) is not None:
            if time.monotonic() >= deadline_s:
                raise HostError("program-failed", describe_lock(_program_of(process), process))
            await asyncio.sleep(0.5)

    async def refresh(self) -> None:
        """Read the repositories. One that cannot be read must not look like one without updates."""
        await self._run(CHECK_S, "update", "--error-on=any")

    async def offers(self, names: Iterable[str]) -> dict[str, Offer]:
        """Return what the repositories have of these packages."""
        policy = ("apt-cache", "--option=APT::Cmd::Pattern-Only=true", "policy")
        sources = output.parse_security_sources(await run_checked(*policy, timeout_s=CHECK_S))
        return output.parse_offers(await run_checked(*policy, *names, timeout_s=CHECK_S, max_bytes=_MAX_BYTES), sources)

    async def require_consistent(self) -> None:
        """Raise HostError if installed packages lack what they require, since apt then refuses every upgrade."""
        result = await self._try(CHECK_S, "check", "--simulate", is_shown=False)
        if result.code:
            reason = output.describe_failure(result.out, result.err)
            raise HostError(
                "program-failed",
                f"installed packages do not fit each other: {reason}. Run on the host: apt --fix-broken install",
            )

    async def simulate(self, packages: Sequence[Package]) -> Transaction | str:
        """Return what an upgrade to these versions would do, or why it is impossible."""
        result = await self._try(CHECK_S, *_UPGRADE, "--simulate", *_exactly(packages), is_shown=False)
        return output.describe_failure(result.out, result.err) if result.code else output.parse_transaction(result.out)

    async def download(self, packages: Sequence[Package]) -> None:
        """Put the packages, and what they require, into apt's cache, and verify them."""
        await self._run(DOWNLOAD_S, *_UPGRADE, "--no-remove", "--download-only", *_exactly(packages))

    async def install(self, packages: Sequence[Package]) -> None:
        """Install the packages. After ``download`` this needs no server."""
        running_services.protect()
        await self._run(INSTALL_S, *_UPGRADE, "--no-remove", *_exactly(packages))

    async def _run(self, timeout_s: int, *arguments: str) -> None:
        result = await self._try(timeout_s, *arguments, is_shown=True)
        if result.code:
            reason = output.describe_failure(result.out, result.err)
            raise HostError("program-failed", f"apt-get failed with exit code {result.code}: {reason}")

    async def _try(self, timeout_s: int, *arguments: str, is_shown: bool) -> ProcessResult:
        result = await run(
            *("apt-get", *_OPTIONS, *arguments),
            timeout_s=timeout_s,
            max_bytes=_MAX_BYTES,
            on_output=self._on_output if is_shown else None,
            environment=_ENVIRONMENT,
        )
        if is_shown:
            self._on_output(result.err.encode())
        return result


def _exactly(packages: Iterable[Package]) -> list[str]:
    return [f"{dpkg_database.apt_name(package)}={package.version}" for package in packages]


def _lock_holder() -> int | None:
    return next((process for path in _LOCKS if (process := lock_holder(path)) is not None), None)


def _program_of(process: int) -> str:
    try:
        name = Path(f"/proc/{process}/comm").read_text(encoding="utf-8", errors="replace").strip()
    except OSError:
        return "?"
    return "unattended-upgrades" if name == "unattended-upgr" else name  # the kernel keeps 15 characters
