"""Several virtual hosts on one switch with girginosvm on each: separate at first, then members of one cluster."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path
from typing import Any

from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import Startable, wait_until
from tests.support.node_processes import LocalApi

_NO_MEMBERSHIP: dict[str, Any] = {
    "cluster": "",
    "leader": "",
    "term": 0,
    "voters": 0,
    "quorum": False,
    "members": [],
}
MAX_BOOTING_VMS = 2  # without hardware acceleration, each takes a whole core while it boots


class LabCluster(Startable):
    """Hosts named h1, h2, ... With ``keep`` they outlive this process; a later one takes control with ``attach``."""

    switch_kind = Switch
    node_kind = LabNode

    def __init__(self, count: int = 3, state: Path | None = None, *, keep: bool = False) -> None:
        self.state = state or Path(tempfile.mkdtemp(prefix="gvm-cluster-", dir="/var/tmp"))
        self.switch = self.switch_kind(self.state / "switch", keep=keep)
        names = [f"h{number}" for number in range(1, count + 1)]
        self.hosts = {name: LabHost(self.state / name, name=name, keep=keep, switch=self.switch) for name in names}
        self.nodes = {name: self.node_kind(host) for name, host in self.hosts.items()}

    def start(self) -> None:
        """Boot the hosts, without girginosvm."""
        self.state.mkdir(parents=True, exist_ok=True)
        self.state.chmod(0o711)
        self.switch.start()
        for host in self.hosts.values():
            host.start()

    def attach(self) -> bool:
        """Take control of a cluster that an earlier process has kept. False if a part of it no longer runs."""
        return all([self.switch.attach(), *(host.attach() for host in self.hosts.values())])

    def stop(self) -> None:
        for host in self.hosts.values():
            host.stop()
        self.switch.stop()
        shutil.rmtree(self.state, ignore_errors=True)

    def start_nodes(self, tiny_image: Path, **variables: str) -> None:
        """Start girginosvm on every host as a cluster of one, with the tiny image and the network ``lab``."""
        for node in self.nodes.values():
            node.write_settings({"tiny": tiny_image})
            node.launch(**variables)
        for node in self.nodes.values():
            node.wait_ready()
            node("image", "pull", "tiny")
            node("net", "pool", "add", *NETWORK_OPTIONS)

    def create_vms(self, prefix: str, *, named: bool = True) -> dict[str, str]:
        """Create a VM on each host and wait until all answer a ping. Returns their addresses by host.

        Its name is ``prefix`` and, if ``named``, the name of the host.
        """
        booting: dict[str, str] = {}
        addresses: dict[str, str] = {}
        for name, node in self.nodes.items():
            if len(booting) == MAX_BOOTING_VMS:
                del booting[self._wait_for_ping(booting)]
            address = addresses[name] = f"10.78.0.{100 + int(name.removeprefix('h'))}"
            options = ("--image", "tiny", "--network", "lab", "--memory", "128", "--address", address)
            node("vm", "create", "--name", f"{prefix}{name if named else ''}", *options)
            booting[name] = address
        while booting:
            del booting[self._wait_for_ping(booting)]
        return addresses

    def _wait_for_ping(self, addresses: dict[str, str]) -> str:
        """Wait up to 3 minutes for the first VM that answers, and return its host."""
        host = next(iter(self.hosts.values()))

        def find_answering() -> str | None:
            return next((name for name, address in addresses.items() if host.answers_ping(address)), None)

        return wait_until(find_answering, 180, f"a ping from one of {', '.join(addresses.values())}")

    def join(self, name: str, through: str = "h1") -> Any:
        """Let a node join the cluster of ``through`` with its VMs. Returns the output of the command."""
        token = self.nodes[through]("membership", "token", "create")["token"]
        center = f"https://{self.hosts[through].address}:1996"
        joined = self.nodes[name]("membership", "join", "--center", center, "--token", token, "--confirm")

        def is_member() -> bool:
            membership = self.membership(name)
            return membership["cluster"] == joined["cluster"] and any(
                member["here"] and member["state"] == "member" for member in membership["members"]
            )

        wait_until(is_member, 60, f"{name} to be a member")
        self.nodes[name].wait_ready()
        return joined

    def membership(self, name: str) -> Any:
        """The cluster as this node reports it. Without an answer, an empty one."""
        try:
            status, membership = LocalApi(self.hosts[name].root).request("GET", "/v1/membership")
        except OSError:
            return dict(_NO_MEMBERSHIP)
        return membership if status == 200 else dict(_NO_MEMBERSHIP)

    def wait_for_voters(self, count: int, seconds: float = 90) -> None:
        """Wait until every node reports this number of voters and a leader."""

        def all_agree() -> bool:
            reports = [self.membership(name) for name in self.nodes]
            return all(report["voters"] == count and report["leader"] and report["quorum"] for report in reports)

        wait_until(all_agree, seconds, f"{count} voters")

    def wait_for_leader(self, *names: str, other_than: str = "", seconds: float = 30) -> str:
        """Wait until these nodes (by default all) report the same leader, not ``other_than``, and return it."""

        def find_leader() -> str | None:
            leaders = {self.membership(name)["leader"] for name in names or self.nodes}
            leader = leaders.pop() if len(leaders) == 1 else ""
            return leader if leader and leader != other_than else None

        return wait_until(find_leader, seconds, f"a leader{f' besides {other_than}' if other_than else ''}")

    def other_nodes(self, name: str) -> list[str]:
        """All nodes except this one."""
        return [other for other in self.nodes if other != name]

    def qemu_pids(self) -> dict[str, list[int]]:
        """The QEMU processes of the VMs, by host."""
        return {name: sorted(host.qemu_pids()) for name, host in self.hosts.items()}
