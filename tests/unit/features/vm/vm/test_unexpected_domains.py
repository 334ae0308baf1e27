"""Domains on hosts where the cluster does not expect them: listed, never started or stopped, and adopted on request."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core.errors import Conflict
from girginosvm.core.host.host_types import ObservedDomain, ObservedNic, PowerState
from girginosvm.core.host.network_types import InterfaceFilter
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.orphans import OrphanDomain, VmLocation, find_orphans
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms, ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_cluster, create_vm

VM = "11111111-2222-4333-8444-555555555555"
DOMAIN = ObservedDomain(id=VM, name="web-11111111", managed=True, generation=7, power=PowerState.RUNNING)
ADDRESS = "192.168.196.77"
NIC = ObservedNic("52:54:00:aa:bb:cc", "br-nat", tap_name(VM, 0), (ADDRESS,))


def domain(**changed: Any) -> ObservedDomain:
    return msgspec.structs.replace(DOMAIN, **changed)


@pytest.mark.parametrize(
    ("found", "locations", "expected"),
    [
        (domain(), {}, [OrphanDomain(VM, "web-11111111", is_running=True)]),
        (domain(power=PowerState.PAUSED), {}, [OrphanDomain(VM, "web-11111111", is_running=True)]),
        (domain(power=PowerState.STOPPED), {}, [OrphanDomain(VM, "web-11111111", is_running=False)]),
        (
            domain(),
            {VM: VmLocation("n2", "h2")},
            [OrphanDomain(VM, "web-11111111", is_running=True, expected_node="h2")],
        ),
        (
            domain(managed=False),
            {VM: VmLocation("n2", "h2")},
            [OrphanDomain(VM, "web-11111111", is_running=True, expected_node="h2")],
        ),
        (domain(), {VM: VmLocation(NODE, "h1")}, []),
        (domain(managed=False), {VM: VmLocation(NODE, "h1")}, []),
        (domain(managed=False), {}, []),
    ],
)
def test_orphan_is_found_by_metadata_or_by_id(
    found: ObservedDomain, locations: dict[str, VmLocation], expected: list[OrphanDomain]
) -> None:
    assert list(find_orphans((found,), locations, NODE)) == expected


def test_running_orphans_come_first() -> None:
    off, gone, twice = (domain(id=f"{n}{VM[1:]}") for n in "234")
    off = msgspec.structs.replace(off, power=PowerState.STOPPED)
    found = find_orphans((off, gone, twice), {twice.id: VmLocation("n2", "h2")}, NODE)
    assert [one.id for one in found] == [twice.id, gone.id, off.id]


async def test_returned_vm_is_listed_left_alone_and_adopted(tmp_path: Path) -> None:
    """Its host came back with it, into a cluster that knows nothing of it any more."""
    old_engine, new_engine = Engine(), Engine()
    old_harness, new_harness = ReconcilerHarness(old_engine, tmp_path), ReconcilerHarness(new_engine, tmp_path)
    try:
        create_cluster(old_engine)
        async with old_harness.run_reconcilers(
            NetworkReconciler(old_harness.context),
            FirewallReconciler(old_harness.context),
            VmReconciler(old_harness.context),
        ):
            vm = create_vm(old_engine, "web", memory_mb=128, address=ADDRESS)["vm"]
            old_harness.trigger()
            await old_harness.wait_for(
                lambda: old_harness.row("SELECT 1 FROM vm_found WHERE state = 'running'"), "web to run"
            )
        create_cluster(new_engine)
        async with new_harness.run_reconcilers(
            NetworkReconciler(new_harness.context),
            FirewallReconciler(new_harness.context),
            VmReconciler(new_harness.context),
        ):
            await new_harness.wait_for(lambda: new_harness.row("SELECT 1 FROM vm_foreign"), "it to be said")
            (response,) = ListVms(foreign=True).fetch(new_engine.reader).items
            assert (response.id, response.state, response.state_reason, response.ours) == (
                vm,
                "foreign",
                "running",
                False,
            )
            (text,) = new_engine.event_texts("vm.stray")
            assert text == (f"VM web-{vm[:8]} (running) was found on h1, but is not part of the cluster")
            events = list(new_harness.host.state.section("happened")["events"])
            assert await new_harness.host.filter.observe() == ()  # nothing passes its interface meanwhile
            new_harness.trigger()
            adopted = new_engine.run(AdoptVm(vm=vm, name="web"))
            new_harness.trigger()
            done = "SELECT 1 FROM operation WHERE id = ? AND state = 'done'"
            await new_harness.wait_for(lambda: new_harness.row(done, adopted["operation"]), "the adoption")
            assert new_harness.host.state.section("happened")["events"] == events  # the domain was not changed
            assert new_harness.row("SELECT generation FROM vm WHERE id = ?", vm) == {"generation": 2}
            nic = new_harness.row("SELECT * FROM vm_nic WHERE vm = ?", vm)
            lease = new_harness.row("SELECT text, mac FROM lease WHERE vm = ?", vm)
            assert (nic["address"], lease) == (ADDRESS, {"text": ADDRESS, "mac": nic["mac"]})
            expected = InterfaceFilter(nic["tap"], nic["mac"], (ADDRESS,), services=("dhcp4",))
            assert await new_harness.host.filter.observe() == (expected,)
            new_engine.run(DestroyVm(vm=vm, force=True))
            new_harness.trigger()
            await new_harness.wait_for(
                lambda: not new_harness.row("SELECT 1 FROM vm"), "its end, when somebody asks for it"
            )
    finally:
        old_engine.close()
        new_engine.close()


def test_adopted_orphan_continues_after_its_generation(engine: Engine) -> None:
    create_cluster(engine)
    engine.run(ReportUnmanagedVms(node=NODE, domains=(DOMAIN,)))
    engine.run(AdoptVm(vm=VM, name="web"))
    assert ShowVm(vm=VM).fetch(engine.reader).generation == 8


def test_vm_on_two_hosts_is_reported_and_not_adopted(engine: Engine) -> None:
    create_cluster(engine, "n2")
    vm = create_vm(engine, "web", node=NODE)["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    assert ShowVm(vm=vm).fetch(engine.reader).problem is None
    second_domain = domain(id=vm, managed=False)
    engine.run(ReportUnmanagedVms(node="n2", domains=(second_domain,)), node="n2")
    (response,) = ListVms(foreign=True).fetch(engine.reader).items  # once, and not as a foreign one
    assert response.problem is not None
    assert response.problem == ShowVm(vm=vm).fetch(engine.reader).problem
    assert (response.state, response.problem.code) == ("running", "runs-twice")
    assert response.problem.detail.startswith("the VM is also running on n2")
    with pytest.raises(Conflict, match="already has the ID"):
        engine.run(AdoptVm(vm=vm))
    engine.run(ReportUnmanagedVms(node="n2", domains=(second_domain,)), node="n2")
    (text,) = engine.event_texts("vm.stray")  # only one event
    assert text == "the libvirt VM web-11111111 on n2 (running) is a second copy of VM web on h1"
    engine.run(ReportUnmanagedVms(node="n2", domains=(domain(id=vm, power=PowerState.STOPPED),)), node="n2")
    assert ShowVm(vm=vm).fetch(engine.reader).problem is None


def test_adoption_is_refused_if_address_is_taken(engine: Engine) -> None:
    create_cluster(engine)
    create_vm(engine, "mail", address=ADDRESS)
    engine.run(ReportUnmanagedVms(node=NODE, domains=(domain(nics=(NIC,)),)))
    with pytest.raises(Conflict, match=f"{ADDRESS} is already assigned to VM mail") as caught:
        engine.run(AdoptVm(vm=VM, name="web"))
    assert caught.value.code == "address-taken"
    assert engine.rows("SELECT 1 FROM vm WHERE id = ?", VM) == []
    engine.run(DestroyVm(vm=engine.rows("SELECT id FROM vm")[0]["id"], force=True))
    mail = engine.rows("SELECT id, generation FROM vm")[0]
    engine.run(ReportVm(vm=mail["id"], node=NODE, state="gone", observed_generation=mail["generation"]))
    engine.run(AdoptVm(vm=VM, name="web"))
    assert [row["text"] for row in engine.rows("SELECT text FROM lease WHERE vm = ?", VM)] == [ADDRESS]


@pytest.mark.parametrize(
    ("nic", "code"),
    [
        (msgspec.structs.replace(NIC, bridge="br-gone"), "bridge-unknown"),
        (msgspec.structs.replace(NIC, addresses=("172.16.0.1",)), "address-outside"),
    ],
)
def test_adoption_is_refused_without_a_network_for_its_bridge(engine: Engine, nic: ObservedNic, code: str) -> None:
    create_cluster(engine)
    engine.run(ReportUnmanagedVms(node=NODE, domains=(domain(nics=(nic,)),)))
    with pytest.raises(Conflict) as caught:
        engine.run(AdoptVm(vm=VM, name="web"))
    assert caught.value.code == code
    assert engine.rows("SELECT 1 FROM vm UNION SELECT 1 FROM lease") == []


def test_adopted_vm_gets_the_subnet_of_its_address_on_a_shared_bridge(engine: Engine) -> None:
    create_cluster(engine)
    networks = [
        engine.run(AddNetwork(name=f"net{n}", bridge="br0", cidr=f"10.{n}.0.0/24"))["network"] for n in range(3)
    ]
    nic = msgspec.structs.replace(NIC, bridge="br0", addresses=("10.1.0.7",))
    engine.run(ReportUnmanagedVms(node=NODE, domains=(domain(nics=(nic,)),)))
    engine.run(AdoptVm(vm=VM, name="web"))
    assert engine.rows("SELECT network, text FROM lease") == [{"network": networks[1], "text": "10.1.0.7"}]


def test_unknown_address_becomes_the_next_free_one(engine: Engine) -> None:
    create_cluster(engine)
    taken = create_vm(engine, "mail")["vm"]
    engine.run(ReportUnmanagedVms(node=NODE, domains=(domain(nics=(msgspec.structs.replace(NIC, addresses=()),)),)))
    engine.run(AdoptVm(vm=VM, name="web"))
    texts = {row["vm"]: row["text"] for row in engine.rows("SELECT vm, text FROM lease")}
    assert len(set(texts.values())) == 2
    assert set(texts) == {taken, VM}


def test_interfaces_of_unmanaged_domain_are_not_filtered(engine: Engine) -> None:
    create_cluster(engine)
    unmanaged = domain(managed=False, generation=0, nics=(msgspec.structs.replace(NIC, addresses=()),))
    engine.run(ReportUnmanagedVms(node=NODE, domains=(unmanaged,)))
    engine.run(AdoptVm(vm=VM, name="web"))
    (nic,) = engine.rows("SELECT network, address FROM vm_nic WHERE vm = ?", VM)
    assert (nic, engine.rows("SELECT 1 FROM lease")) == ({"network": "", "address": ""}, [])
