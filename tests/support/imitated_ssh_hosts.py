"""Takes the place of SSH and of the installer on new hosts, for a staged node. No connection is opened."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest import mock

import pytest

from girginosvm.core.errors import HostError, Problem
from girginosvm.daemon.installation import service, ssh
from girginosvm.daemon.installation.progress import Progress
from tests.support.staged_cluster import StagedCluster

FINGERPRINT = "SHA256:DL8hBRca0wUT2zpCDM3fCoqAsWjpSLgZj7HaOYO+5M4"
UNREACHABLE = "192.0.2.99"


class _Installer:
    """Runs until it gets its result: the name of the new node, or a problem."""

    def __init__(self, progress: Progress) -> None:
        self.progress = progress
        self.results: asyncio.Queue[str | Problem] = asyncio.Queue()

    async def run(self) -> str:
        result = await self.results.get()
        if isinstance(result, Problem):
            raise result
        return result


async def _fetch_host_key(target: ssh.Target, expected: str = "") -> Any:
    if target.ip == UNREACHABLE:
        raise HostError("ssh-unreachable", f"no SSH connection to {target.ip}: No route to host")
    return mock.Mock(get_algorithm=lambda: "ssh-ed25519", get_fingerprint=lambda: FINGERPRINT)


class ImitatedSshHosts:
    """Every address but ``UNREACHABLE`` has a host, on which an installation stays at its step."""

    def __init__(self, cluster: StagedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
        self._cluster = cluster
        self._installers: dict[str, _Installer] = {}
        monkeypatch.setattr(ssh, "fetch_host_key", _fetch_host_key)
        monkeypatch.setattr(ssh, "connect", mock.AsyncMock(return_value=mock.Mock()))
        monkeypatch.setattr(service, "Installer", self._create_installer)

    def _create_installer(self, host: Any, cluster: Any, options: Any, progress: Progress, clock: Any) -> Any:
        return self._installers.setdefault(progress.installation.address, _Installer(progress))

    def provide_installer(self) -> None:
        """Give the node the files that it copies to new hosts."""
        folder = self._cluster.config.path("installer")
        folder.mkdir()
        (folder / "install.sh").touch()

    def install(self, address: str, step: str, *, output: str = "", **fields: Any) -> None:
        """Start an installation, and bring it to this step."""
        self._cluster.post("/v1/installations", address=address, password="secret", host_key=FINGERPRINT, **fields)
        progress = self._installers[address].progress
        progress.begin(step)
        if output:
            progress.add_line(output)

    def end(self, address: str, result: str | Problem) -> None:
        self._cluster.in_agent(self._installers[address].results.put(result))
