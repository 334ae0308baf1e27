"""The steps of one installation, after the connection: check the host, copy the installer, run it, wait for the node.

Each step can be repeated. After an interruption, a new installation of the same host continues where ``install.sh``
has stopped.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from girginosvm.core.clock import Clock
from girginosvm.core.errors import Conflict, HostError
from girginosvm.core.parsing.host_port import parse_host_port, unreachable_host_reason
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.installation.progress import Progress
from girginosvm.daemon.installation.remote_host import RemoteHost
from girginosvm.features.cluster.membership.responses import TOKEN_LIFETIME_MS, JoinToken

# On an installed host. It is the last thing that install.sh writes.
KEPT_INSTALLER: Final = "/var/lib/girginosvm/installer/install.sh"
_INSTALL_TIMEOUT_S: Final = 2 * 3600.0
_MESSAGE_START: Final = "girginosvm: "
_PROBLEM_START: Final = "problem: "


class Cluster(Protocol):
    """What an installation needs from the cluster that the host joins."""

    cluster_id: str
    api: str  # IP:port at which the host reaches this node

    async def check_free(self, name: str) -> None:
        """Raise Conflict if another node has the address of the host, or this name."""
        ...

    async def create_token(self) -> JoinToken:
        """Create a join token."""
        ...

    async def revoke_token(self, token: JoinToken) -> None:
        """Revoke a token unless a node has joined with it."""
        ...

    async def wait_for_node(self, token: JoinToken, *, wait_s: float) -> str:
        """Return the name of the node that has joined with the token, once it has started; empty if there is none."""
        ...


class Options(NamedTuple):
    """What to install."""

    address: str
    witness: bool
    node_name: str
    installer: Path


class Installer:
    """Installs girginosvm on one host."""

    def __init__(self, host: RemoteHost, cluster: Cluster, options: Options, progress: Progress, clock: Clock) -> None:
        self._host = host
        self._cluster = cluster
        self._options = options
        self._progress = progress
        self._clock = clock
        self._present_node = ""  # the host's name in this cluster, if an interrupted installation got that far

    async def run(self) -> str:
        """Install girginosvm and let the host join. Returns the name of the new node."""
        self._progress.begin("check")
        await self._host.become_root()
        await self._check_membership()
        await self._check_connection()
        self._progress.begin("copy")
        folder = await self._host.copy_directory(self._options.installer, self._progress.set_percent)
        try:
            return await self._install(folder)
        finally:
            with contextlib.suppress(Exception):  # if the connection is lost, the next installation deletes it
                await self._host.run("rm", "-rf", folder)

    async def _install(self, folder: str) -> str:
        """Run the copied installer with a join token, and wait for the node. Returns its name."""
        self._progress.begin("install")
        token = await self._cluster.create_token()
        try:
            started_ms = self._clock.monotonic_ms()
            status = await self._run_script(folder, token)
            if status != 0 and self._clock.monotonic_ms() - started_ms > TOKEN_LIFETIME_MS:
                # Downloads can take longer than a token is valid. What is installed stays, so this run is short.
                token = await self._cluster.create_token()
                status = await self._run_script(folder, token)
            if status != 0:
                raise self._script_problem(status)
            self._progress.begin("join")
            node = self._present_node or await self._cluster.wait_for_node(token, wait_s=120)
        finally:
            await self._cluster.revoke_token(token)
        if not node:
            raise HostError(
                "install-not-joined",
                phrase(
                    "girginosvm is installed on {address}, but the host has not joined the cluster",
                    address=self._options.address,
                ),
                hint=phrase("on the host, run: girginosvm doctor; then start the installation again"),
            )
        return node

    async def _check_membership(self) -> None:
        """Raise Conflict if the host is a node already, unless its installation was interrupted after it had joined."""
        completed = await self._host.run("girginosvm", "membership", "status", "-f", "json")
        membership = _parse_membership(completed.output) if completed.status == 0 else {}
        node, address = membership.get("node", ""), self._options.address
        if membership.get("cluster") == self._cluster.cluster_id:
            if (await self._host.run("test", "-e", KEPT_INSTALLER)).status != 0:
                self._present_node = str(node)
                return
            raise Conflict(
                "install-member",
                phrase("{address} is already node {node} of this cluster", address=address, node=node),
                hint=phrase("there is nothing to install; to see the nodes: girginosvm status"),
            )
        others = [name for member in membership.get("members", ()) if (name := member.get("name")) != node]
        if others:
            raise Conflict(
                "install-member",
                phrase(
                    "{address} is node {node} of another cluster, with {others}",
                    address=address,
                    node=node,
                    others=", ".join(map(str, others[:5])),
                ),
                hint=phrase("let it leave that cluster first; on the host, run: girginosvm cluster leave"),
            )
        host_name = (await self._host.run("uname", "-n")).output.strip().partition(".")[0].lower()
        await self._cluster.check_free(self._options.node_name or host_name)

    async def _check_connection(self) -> None:
        """Raise HostError unless the host reaches this node's API, where it joins."""
        ip, port = parse_host_port(self._cluster.api)
        completed = await self._host.run("timeout", "10", "bash", "-c", 'exec 3<>"/dev/tcp/$0/$1"', ip, str(port))
        if completed.status != 0:
            raise HostError(
                "install-no-way-back",
                phrase(
                    "{address} cannot connect to this node at {api}",
                    address=self._options.address,
                    api=self._cluster.api,
                ),
                hint=phrase(
                    "open ports 1995 and 1996 in the firewall of this node. If the address is wrong, set address in "
                    "girginosvm.toml to one that the other nodes can reach"
                ),
            )

    async def _run_script(self, folder: str, token: JoinToken) -> int:
        options = [f"--mode={'witness' if self._options.witness else 'node'}", "--non-interactive"]
        options += ["--center", f"https://{self._cluster.api}", "--token-file", "-"]
        if self._options.node_name:
            options += ["--node-name", self._options.node_name]
        own_address = await self._host.own_address()
        if own_address and not unreachable_host_reason(own_address):
            options += ["--address", own_address]

        def add_line(line: str) -> None:
            self._progress.add_line(line.replace(token.token, "(join token)"))

        return await self._host.run_installer(
            "bash",
            f"{folder}/install.sh",
            *options,
            stdin=f"{token.token}\n",
            on_line=add_line,
            timeout_s=_INSTALL_TIMEOUT_S,
        )

    def _script_problem(self, status: int) -> HostError:
        """The error for an installer that has failed."""
        end = phrase("exit code {status}", status=status) if status >= 0 else phrase("ended by a signal")
        reason = failure_reason(self._progress.installation.output) or phrase("it printed no reason")
        return HostError(
            "install-failed",
            phrase(
                "the installer failed on {address} ({end}): {reason}",
                address=self._options.address,
                end=end,
                reason=reason,
            ),
            hint=phrase("correct this on the host, then start the installation again: it continues where it stopped"),
        )


def failure_reason(lines: Sequence[str]) -> str:
    """Return why the installer has failed: its last message, or the ones that this message calls "above".

    Each message begins with ``girginosvm: `` and may have several lines.
    """
    messages: list[str] = []
    for line in lines:
        if line.startswith(_MESSAGE_START) or not messages:
            messages.append(line.removeprefix(_MESSAGE_START))
        else:
            messages[-1] += f" {line}"
    if messages and " above" in messages[-1]:
        problems = [text.removeprefix(_PROBLEM_START) for text in messages if text.startswith(_PROBLEM_START)]
        return "; ".join(problems or messages[-2:-1])
    return messages[-1] if messages else ""


def _parse_membership(text: str) -> dict[str, Any]:
    try:
        value = json.loads(text)
    except ValueError:
        return {}
    return value if isinstance(value, dict) else {}
