"""Installations over SSH: what the installer's output means, and which hosts are refused."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path

import pytest

from girginosvm.core.errors import Conflict, HostError, Invalid
from girginosvm.daemon.installation import ssh
from girginosvm.daemon.installation.installer import Installer, Options, failure_reason
from girginosvm.daemon.installation.progress import Progress
from girginosvm.daemon.installation.remote_host import Completed
from girginosvm.features.administration.cluster.installation_responses import Installation
from girginosvm.features.cluster.membership.responses import JoinToken
from tests.support.memory_state_machine import FakeClock


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ((), ""),
        (("girginosvm: root is required",), "root is required"),
        (("girginosvm: dnf could not install: line 1", "line 2"), "dnf could not install: line 1 line 2"),
        (
            (
                "girginosvm: problem: no space",
                "girginosvm: problem: port 1995",
                "girginosvm: correct the problems above",
            ),
            "no space; port 1995",
        ),
        (
            ("girginosvm: joining", "girginosvm: token expired (join-token)", "girginosvm: correct the error above"),
            "token expired (join-token)",
        ),
    ],
)
def test_failure_reason_is_message_with_the_cause(lines: tuple[str, ...], reason: str) -> None:
    assert failure_reason(lines) == reason


@pytest.mark.parametrize("address", ["127.0.0.1", "::1", "::ffff:127.0.0.1", "169.254.169.254", "0.0.0.0", "224.0.0.1"])
def test_address_of_no_other_host_is_refused(address: str) -> None:
    with pytest.raises(Invalid) as caught:
        asyncio.run(ssh.resolve(address, 22))
    assert caught.value.code == "install-address"


def test_credentials_are_not_shown() -> None:
    credentials = ssh.Credentials("root", password="open sesame", passphrase="other secret")
    assert "open sesame" not in repr(credentials)
    assert credentials.hide("sudo: open sesame / other secret") == "sudo: (secret) / (secret)"


class FakeHost:
    """A host as the installer sees it. ``membership``: what its girginosvm answers."""

    def __init__(self, *, membership: object = None, statuses: tuple[int, ...] = (0,), minutes: int = 1) -> None:
        self.membership = membership
        self.statuses = list(statuses)
        self.minutes = minutes
        self.clock = FakeClock()
        self.tokens: list[str] = []

    async def become_root(self) -> None:
        pass

    async def run(self, *argv: str) -> Completed:
        if argv[0] == "girginosvm":
            return Completed(127 if self.membership is None else 0, json.dumps(self.membership), "")
        return Completed(0, "h2.example.net\n" if argv[0] == "uname" else "", "")

    async def copy_directory(self, source: Path, on_progress: object) -> str:
        return "/root/.girginosvm-installer"

    async def own_address(self) -> str:
        return "192.0.2.12"

    async def run_installer(self, *argv: str, stdin: str, on_line: Callable[[str], None], timeout_s: float) -> int:
        assert argv[-2:] == ("--address", "192.0.2.12")
        self.tokens.append(stdin)
        self.clock.mono += self.minutes * 60_000
        on_line(f"girginosvm: the token {stdin.strip()} was refused")
        return self.statuses.pop(0)


class FakeCluster:
    cluster_id, api = "c1", "192.0.2.11:1996"

    def __init__(self) -> None:
        self.created = 0
        self.checked: list[str] = []
        self.revoked: list[str] = []

    async def check_free(self, name: str) -> None:
        self.checked.append(name)

    async def create_token(self) -> JoinToken:
        self.created += 1
        return JoinToken(id=str(self.created), token=f"ops-{self.created}", expires_at="", command="")

    async def revoke_token(self, token: JoinToken) -> None:
        self.revoked.append(token.id)

    async def wait_for_node(self, token: JoinToken, *, wait_s: float) -> str:
        return f"joined with {token.id}"


def install(host: FakeHost, cluster: FakeCluster) -> tuple[str, Installation]:
    """Run an installation. Returns the new node, and what the user sees."""
    empty = dict.fromkeys(("id", "address", "user", "host_key", "name", "node", "actor", "started_at"), "")
    known = Installation(
        **empty, port=22, witness=False, state="running", steps=(), output=(), problem=None, finished_at=None
    )
    progress = Progress(known, str)
    options = Options("192.0.2.12", False, "", Path("/installer"))
    installer = Installer(host, cluster, options, progress, host.clock)  # type: ignore[arg-type]
    return asyncio.run(installer.run()), progress.installation


def test_join_token_that_expired_during_installation_is_replaced() -> None:
    host, cluster = FakeHost(statuses=(1, 0), minutes=11), FakeCluster()
    node, shown = install(host, cluster)
    assert (node, host.tokens) == ("joined with 2", ["ops-1\n", "ops-2\n"])
    assert shown.output[0] == "girginosvm: the token (join token) was refused"
    assert cluster.checked == ["h2"]


def test_failed_installer_is_not_repeated_and_its_token_is_revoked() -> None:
    host, cluster = FakeHost(statuses=(1, 0)), FakeCluster()
    with pytest.raises(HostError) as caught:
        install(host, cluster)
    assert (caught.value.code, cluster.created, cluster.revoked) == ("install-failed", 1, ["1"])


def test_member_of_other_cluster_is_refused_and_single_node_is_not() -> None:
    membership = {"cluster": "c2", "node": "h2", "members": [{"name": "h2"}, {"name": "h3"}]}
    with pytest.raises(Conflict, match="node h2 of another cluster, with h3"):
        install(FakeHost(membership=membership), FakeCluster())
    alone = {**membership, "members": [{"name": "h2"}]}
    assert install(FakeHost(membership=alone), FakeCluster())[0] == "joined with 1"
