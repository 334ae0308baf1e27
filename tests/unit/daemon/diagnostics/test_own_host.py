"""A node that is cut off shows what its host says of its own VMs, and that it does not know the rest."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError, NoQuorum
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.leases import LeaseSpec, ObservedLease
from girginosvm.core.host.replica_types import ObservedPeer, ObservedReplica
from girginosvm.daemon.diagnostics import own_host
from girginosvm.daemon.diagnostics.host_facts import separated_on_host
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.drill.queries import DrillOutage, ListOutages
from girginosvm.features.ha.failover.queries import DrillFailover, ExplainFailover, ListProtections, SummarizeHa
from girginosvm.features.monitoring.diagnostics import checks, cluster_checks, facts
from girginosvm.features.monitoring.diagnostics.checks import run_checks
from girginosvm.features.replication.replica.queries import ListReplicas
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.pool.queries import ListPools
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.state.reader import Viewpoint
from tests.support.feature_engine import START_MS, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, protect, run_vm

RENEWED_MS = 100_000
LEASE_MS = 4000


class CutOffNode:
    """The node `first`, with the protected VM mail and the plain VMs db and web. The protected VM shop is on `third`.

    Tests set what its drivers answer: a value, an error, or None for no answer at all.
    """

    def __init__(self, engine: Engine, root: Path) -> None:
        create_members(engine)
        self.engine, self.now_ms, self.is_cut_off = engine, RENEWED_MS, True
        self.ids = {name: run_vm(engine, name) for name in ("db", "mail", "web")}
        self.ids["shop"] = run_vm(engine, "shop", node=THIRD)
        mail = self.mail = self.ids["mail"]
        for vm in (mail, self.ids["shop"]):
            protect(engine, vm)
        self.domains: Any = [
            ObservedDomain(id=self.ids[name], name=name, managed=True, power=PowerState.RUNNING)
            for name in ("db", "mail", "web")
        ]
        peer = ObservedPeer(node=SECOND, connection="connected", disk="up-to-date")
        self.replicas: Any = [ObservedReplica(vm=mail, primary=True, disk="up-to-date", peers=(peer,), fencing=True)]
        spec = LeaseSpec(vm=mail, role="enforce", address="", peer_address="", secret="", taps=("tap",), wait_ms=6000)
        self.leases: Any = {mail: ObservedLease(spec=spec, renewed_ms=RENEWED_MS)}
        self.context: Any = ReconcilerHarness(engine, root, node=FIRST).context
        self.context.clock = self
        self.context.host = SimpleNamespace(**{name: self._driver(name) for name in ("domains", "replicas", "leases")})
        self.host = own_host.OwnHost(self.context, self._is_cut_off)

    def _driver(self, name: str) -> SimpleNamespace:
        async def observe() -> Any:
            if (answer := getattr(self, name)) is None:
                await asyncio.Event().wait()
            if isinstance(answer, Exception):
                raise answer
            return answer

        return SimpleNamespace(observe=observe)

    async def _is_cut_off(self) -> bool:
        return self.is_cut_off

    def monotonic_ms(self) -> int:
        return self.now_ms

    def wall_ms(self) -> int:
        return START_MS + self.now_ms

    def suspend_writes(self) -> None:
        peer = ObservedPeer(node=SECOND, connection="connecting")
        self.replicas = [replace(self.replicas[0], suspended=True, peers=(peer,))]

    async def ask(self, query: Any) -> Any:
        reader = self.engine.reader
        reader.viewpoint = await self.host.viewpoint()
        return query.fetch(reader)

    async def states(self, **options: Any) -> dict[str, str]:
        return {vm.name: vm.state for vm in (await self.ask(ListVms(**options))).items if vm.heard}


@pytest.fixture
def engine() -> Iterator[Engine]:
    with contextlib.closing(Engine()) as engine:
        yield engine


@pytest.fixture
def node(engine: Engine, tmp_path: Path) -> CutOffNode:
    return CutOffNode(engine, tmp_path)


async def test_host_is_not_asked_while_the_node_gets_changes(node: CutOffNode) -> None:
    node.is_cut_off, node.domains = False, AssertionError("asked")
    assert await node.host.viewpoint() == Viewpoint(FIRST)


async def test_protected_vm_that_reaches_its_standby_node_runs(node: CutOffNode) -> None:
    assert await node.states() == {"db": "running", "mail": "running", "web": "running"}


async def test_vm_whose_writes_wait_is_frozen_since_that_was_first_seen(node: CutOffNode) -> None:
    node.suspend_writes()
    for _ in range(2):
        vm = await node.ask(ShowVm(vm=node.mail))
        assert (vm.state, vm.problem.code, vm.frozen_since) == ("frozen", "vm-frozen", rfc3339(START_MS + RENEWED_MS))
        node.now_ms += 10_000


async def test_vm_whose_lease_has_ended_is_frozen_since_then(node: CutOffNode) -> None:
    node.now_ms += LEASE_MS - 1
    assert (await node.states())["mail"] == "running"
    node.now_ms += 3_600_000
    (vm,) = (vm for vm in (await node.host.list_vms()).items if vm.state == "frozen")
    since = rfc3339(START_MS + RENEWED_MS + LEASE_MS)
    assert (vm.name, vm.writes_wait, vm.network_waits, vm.frozen_since) == ("mail", False, True, since)


@pytest.mark.parametrize("change", [{"taps": ()}, {"role": "request"}])
async def test_ended_lease_freezes_no_vm_that_does_not_need_it(node: CutOffNode, change: dict[str, Any]) -> None:
    node.leases = {node.mail: ObservedLease(spec=replace(node.leases[node.mail].spec, **change))}
    assert (await node.states())["mail"] == "running"


async def test_guests_that_have_ended_are_not_shown_as_running_or_frozen(node: CutOffNode) -> None:
    node.now_ms += LEASE_MS
    node.domains = [replace(node.domains[0], power=PowerState.CRASHED), node.domains[2]]
    assert await node.states() == {"db": "crashed", "mail": "stopped", "web": "running"}


async def test_filter_and_pages_go_by_the_states_of_the_host(node: CutOffNode) -> None:
    node.suspend_writes()
    node.domains = node.domains[1:]
    assert await node.states(filter="state=frozen") == {"mail": "frozen"}
    assert await node.states(filter="state=running,node=first", sort="name", limit=1) == {"web": "running"}
    assert await node.states(filter="state=frozen", customer="of another customer") == {}


@pytest.mark.parametrize(
    ("driver", "unknown"), [("domains", ["db", "mail", "web"]), ("replicas", ["mail"]), ("leases", ["mail"])]
)
async def test_state_is_unknown_if_a_driver_fails(node: CutOffNode, driver: str, unknown: list[str]) -> None:
    setattr(node, driver, HostError("libvirt-unreachable", "it is broken"))
    assert [name for name, state in sorted((await node.states()).items()) if state == "unknown"] == unknown
    assert f"(it is broken); unknown: {', '.join(unknown)}." in (await node.host.list_vms()).says[0]


async def test_host_that_hangs_holds_no_query_up(node: CutOffNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_host, "_WAIT_S", 0.01)
    node.domains = None
    assert set((await node.states()).values()) == {"unknown"}


async def test_protection_is_frozen_or_unknown_and_nothing_is_predicted(node: CutOffNode) -> None:
    node.suspend_writes()
    protections = (await node.ask(ListProtections())).items
    assert {item.vm: (item.state, item.starts_after_ms) for item in protections} == {
        "mail": ("frozen", None),
        "shop": ("unknown", None),
    }
    explanation = await node.ask(ExplainFailover(vm=node.mail))
    assert (explanation.outdated, explanation.facts.lease_left_ms) == (True, 0)
    assert explanation.decision.startswith("the VM is frozen since ")
    assert not (await node.ask(DrillFailover(vm=node.ids["shop"]))).would_fail_over
    summary = await node.ask(SummarizeHa())
    assert (summary.protected_vms, summary.unprotected_vms, summary.unknown_vms) == (0, 1, 1)
    assert (await node.ask(ListOutages())).items == []
    with pytest.raises(NoQuorum, match="cannot say what a further failure would do"):
        await node.ask(DrillOutage())


async def test_own_copy_is_shown_as_drbd_has_it(node: CutOffNode) -> None:
    node.suspend_writes()
    copies = (await node.ask(ListReplicas(filter="vm=mail"))).items
    assert {copy.node: copy.connection for copy in copies} == {"first": "connecting", "second": "unknown"}
    assert await separated_on_host(node.context, await node.host.view()) == ("mail",)


async def test_figures_of_a_pool_on_an_unreachable_node_are_marked(node: CutOffNode) -> None:
    async def unheard() -> set[str]:
        return {share.node for pool in (await node.ask(ListPools())).items for share in pool.nodes if not share.heard}

    assert await unheard() >= {"first", "second", "third"}
    node.is_cut_off = False
    node.engine.run(ReportReachability(node=THIRD, away=True))
    assert await unheard() == {"third"}
    pools = (await node.ask(ListPools())).items
    assert {name for pool in pools for name, size in pool.available_bytes.items() if size} >= {"first", "second"}
    assert {pool.available_bytes.get("third", 0) for pool in pools} == {0}


async def test_doctor_names_frozen_vms_and_calls_no_stored_report_ok(
    node: CutOffNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.suspend_writes()
    monkeypatch.setattr(cluster_checks, "all_protections", lambda _: [SimpleNamespace(state="protected")])
    monkeypatch.setattr(cluster_checks, "load_policy", lambda _: SimpleNamespace(armed=True))
    others = [
        each
        for each in checks.CHECKS
        if isinstance(each, checks.Stored) and each.run is not cluster_checks.check_failover
    ]
    monkeypatch.setattr(checks, "CHECKS", [each for each in checks.CHECKS if each not in others])
    stored = facts.Situation(node.engine.reader, "", node.engine.now_ms)
    assert [check.code for check in run_checks(stored)] == ["failover.ok"]
    frozen, outdated, running = run_checks(replace(stored, facts=facts.Facts(host=await node.host.view())))
    assert (frozen.state, frozen.values["names"], "explain vm-frozen" in frozen.next) == ("fail", "mail", True)
    assert (outdated.state, outdated.values["names"]) == ("warn", "failover")
    assert running.says.endswith("2 of 3. The state of VMs on other nodes is not known")
