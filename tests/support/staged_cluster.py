"""The sample cluster, served by its node n1. Its methods send what the nodes and their leader would report."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path
from typing import Any

from girginosvm.core.action import Command
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.leases import LeaseSpec
from girginosvm.features.access.center.commands import PromoteCenter, ReportCenter
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.node.commands import ReportReachability, ReportRelease
from girginosvm.features.cluster.node.placement import REPORT_TIMEOUT_MS
from girginosvm.features.ha.failover.policy_commands import ArmHa
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.protection.commands import ReportProtected
from girginosvm.features.vm.vm.reports import ReportVm, split_report
from girginosvm.features.vm.vm.service import get_vm
from tests.support import replica_records
from tests.support.sample_cluster import (
    RUNNING,
    node_address,
    node_id,
    raft_port,
    report_node,
    sample_database,
    size_of_hosts,
)
from tests.support.staged_node import StagedNode
from tests.support.staged_raft import LiveEngine

POOL_FULL: dict[str, Any] = {
    "problem_code": "pool-full",
    "problem": "pool default on n1 would pass its reserve: 64 GiB asked, 41 GiB free",
}


class StagedCluster(StagedNode):
    """``options`` are settings of n1. ``hosts`` has what each node repeats in its heartbeat."""

    def __init__(self, root: Path, vm_count: int, node_count: int, **options: Any) -> None:
        database = root / "var/lib/girginosvm/db/state.db"
        database.parent.mkdir(parents=True)
        database.write_bytes(sample_database(vm_count, node_count, has_image=not options.get("witness")))
        super().__init__(root, LiveEngine(database), node_id("n1"), "n1", raft_port=raft_port("n1"), **options)
        self._peers: list[StagedNode] = []
        memory_gb = 256 * size_of_hosts(vm_count, node_count)
        self.hosts: dict[str, Any] = {f"n{n}": {"memory_gb": memory_gb} for n in range(1, node_count + 1)}
        self._away: set[str] = set()
        self._has_guests = False
        self._report_api(self)
        self.send_heartbeats()
        self._heartbeats = asyncio.run_coroutine_threadsafe(self._repeat_heartbeats(), self._loop)

    def close(self) -> None:
        super().close()
        for peer in self._peers:
            peer.close()
        self.engine.close()

    def start_api(self, name: str) -> StagedNode:
        """Let another node answer what n1 passes on to it, such as a request for the load of a VM."""
        root = self.root / name
        keys = self.config.path("pki")
        shutil.copytree(keys, root / keys.relative_to(self.root), ignore=shutil.ignore_patterns("server.*"))
        self._peers.append(peer := StagedNode(root, self.engine, node_id(name), name, raft_port=raft_port(name)))
        self._report_api(peer)
        return peer

    def _report_api(self, node: StagedNode) -> None:
        name = node.config.node_name
        addresses = {"address": node_address(name), "api": f"127.0.0.1:{node.port}"}
        self.run(ReportMember(member=node_id(name), name=name, witness=node.config.witness, **addresses), name)

    def run(self, command: Command, node: str = "n1") -> Any:
        """Apply a command that this node has proposed."""
        return self.engine.run(command, node=node_id(node))

    def send(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request as root. Fails if it is refused."""
        status, answer = self.request(method, path, body)
        assert status < 300, answer
        return answer

    def post(self, path: str, /, **body: Any) -> Any:
        return self.send("POST", path, body)

    def items(self, path: str) -> list[Any]:
        return list(self.send("GET", f"{path}{'&' if '?' in path else '?'}limit=1000")["items"])

    def id_of(self, table: str, name: str = "default") -> str:
        return str(self.engine.rows(f"SELECT id FROM {table} WHERE name = ?", name)[0]["id"])

    def generation(self, vm: str) -> int:
        return get_vm(self.engine.reader, vm).generation

    def report(self, vm: str, state: str = "running", **fields: Any) -> None:
        """Let the VM's node report that it has done what was requested, and that the VM is in this state."""
        replica_records.report_vm(self.engine, vm, **(RUNNING if state == "running" else {"state": state}) | fields)

    def stop_vm(self, vm: str) -> None:
        self.post(f"/v1/vms/{vm}/stop", force=True)
        self.report(vm, "stopped", reason="destroyed")

    def delete_vm(self, vm: str, *, purge: bool = True) -> None:
        self.send("DELETE", f"/v1/vms/{vm}", {"force": True, "purge": purge})
        self.report(vm, "gone")

    def create_vm(self, name: str, **fields: Any) -> Any:
        """Request a VM, and return the answer. Its operation runs until the test reports on the VM."""
        return self.post("/v1/vms", name=name, image="almalinux-10", **fields)

    def fail_creation(self, name: str) -> Any:
        """Request a VM for which its node then has no room, and return the answer to the request."""
        created = self.create_vm(name, node="n1")
        report = ReportVm(vm=created["vm"], node=node_id("n1"), state="stopped", failed_generation=1, **POOL_FULL)
        self.run(report)
        return created

    def add_unmanaged_vms(self, node: str, *names: str) -> None:
        domains = (ObservedDomain(id=name, name=name, managed=False, power=PowerState.RUNNING) for name in names)
        for report in split_report(node_id(node), tuple(domains), level=REGISTRY.level):
            self.run(report, node)

    def write_serial_log(self, vm: str) -> None:
        """Let a guest of n1 print its boot messages."""
        path = Path(self.context.serial_log_path(vm))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"[    0.000000] Linux version 6.12.0\r\n\x1b[32m[  OK  ]\x1b[0m Started sshd\r\nlogin: ")

    def set_unreachable(self, *names: str) -> None:
        """Let n1 reach all nodes except these. While n1 has a quorum, it records that as the leader."""
        silent = set(map(node_id, names))
        if len(silent) > 1:
            self._define_guests()
        self.raft.silent = silent
        if self.in_agent(self.raft.status()).leader:
            for node in sorted(silent ^ self._away):
                self.run(ReportReachability(node=node, away=node in silent))
            self._away = silent

    def freeze(self, vm: str) -> None:
        """Let the interfaces of a guest on n1 depend on a lease that nothing renews."""
        addresses = {"address": node_address("n1"), "peer_address": node_address("n2")}
        lease = LeaseSpec(vm=vm, role="enforce", secret="0" * 64, taps=("tap0",), wait_ms=6000, **addresses)
        self.in_agent(self.context.host.leases.ensure(lease))

    def upgrade(self, *names: str) -> None:
        """Let these nodes report a release that supports the next feature level."""
        for name in names:
            self.run(ReportRelease(node=node_id(name), release="99.0.0", level=REGISTRY.level + 1), name)

    def make_center(self, name: str, bind: str = "127.0.0.1:1997") -> None:
        self.run(PromoteCenter(node=node_id(name), bind=bind, public_url="https://center.example.net"))
        self.run(ReportCenter(node=node_id(name), bind=bind), name)

    def replicate(self, vm: str, standby: str, *, both: Any = None, **changes: Any) -> None:
        """Give a running VM a second copy of its disks. ``both`` changes both reports, ``changes`` the standby's."""
        replica_records.replicate(self.engine, vm, node_id(standby))
        self.report(vm)
        if both:
            replica_records.report_copy(self.engine, vm, get_vm(self.engine.reader, vm).node, **both)
        self.report_copy(vm, standby, **(both or {}) | changes)

    def report_copy(self, vm: str, node: str, **fields: Any) -> None:
        replica_records.report_copy(self.engine, vm, node_id(node), **fields)

    def epoch(self, vm: str) -> int:
        return int(self.engine.rows("SELECT epoch FROM replica_set WHERE vm = ?", vm)[0]["epoch"])

    def protect(self, vm: str) -> None:
        """Switch failover on, and let the node of a replicated VM report that it has a lease."""
        self.run(ArmHa())
        node = get_vm(self.engine.reader, vm).node
        self.engine.run(ReportProtected(vm=vm, node=node, epoch=self.epoch(vm)), node=node)

    def change_host(self, name: str, **facts: Any) -> None:
        self.hosts[name] |= facts
        report_node(self.engine, name, **self.hosts[name])

    def send_heartbeats(self) -> None:
        for name, facts in list(self.hosts.items()):
            if node_id(name) not in self.raft.silent:
                report_node(self.engine, name, **facts)

    def miss_heartbeats(self, name: str) -> None:
        """Move the log's clock on until the last report of this node is too old, while the other nodes report."""
        for _ in range(2):
            self.engine.shift_ms += REPORT_TIMEOUT_MS * 2 // 3
            for other in self.hosts.keys() - {name}:
                report_node(self.engine, other, **self.hosts[other])

    async def _repeat_heartbeats(self) -> None:
        while True:
            await asyncio.sleep(REPORT_TIMEOUT_MS / 2000)
            self.send_heartbeats()

    def _define_guests(self) -> None:
        """Put the VMs of n1 on its fake host: a node without a quorum asks its host instead of the database."""
        if self._has_guests:
            return
        self._has_guests = True
        domains: Any = self.context.host.domains
        sql = "SELECT id, name, state FROM vm JOIN vm_found ON vm_found.vm = vm.id WHERE node = ?"
        for vm in self.engine.rows(sql, node_id("n1")):
            domain = ObservedDomain(id=vm["id"], name=vm["name"], managed=True, power=PowerState(vm["state"]))
            domains.add_domain(domain)
