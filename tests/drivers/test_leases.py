"""Interface leases with nftables and real frames, and the guards of two hosts."""

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.clock import SystemClock
from girginosvm.core.errors import HostError
from girginosvm.core.host.leases import LeaseSpec
from girginosvm.core.logger import Logger
from girginosvm.hypervisor.fake.leases import FakeFrameFilter
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.lease.driver import HostLeases
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lease.frame_filter import FrameFilter, NftFrameFilter
from girginosvm.hypervisor.lease.guard import Guard, LeaseMessage, sign
from girginosvm.hypervisor.lease.nft_library import NftLibrary
from girginosvm.hypervisor.process import run_checked
from tests.support.ports import free_port

ETHER_TYPE = 0x88B5  # for experiments
LINKS = """link add br0 up type bridge
link add gvm1 up master br0 type veth peer name guest
link add port up master br0 type veth peer name outside
link set guest up
link set outside up
"""
HOUR_MS = 3_600_000
Network = tuple[FrameFilter, Callable[[], set[bool]]]


def frame_arrives(source: str, target: str) -> bool:
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as receiver, suppress(TimeoutError):
        receiver.bind((target, ETHER_TYPE))
        receiver.settimeout(0.1)
        receiver.sendto(b"\xff" * 6 + b"\x02" * 6 + ETHER_TYPE.to_bytes(2) + bytes(50), (source, ETHER_TYPE))
        return bool(receiver.recv(100))
    return False


@pytest.fixture(params=["fake", *(pytest.param(name, marks=pytest.mark.host) for name in ("program", "library"))])
def network(request: pytest.FixtureRequest, tmp_path: Path) -> Network:
    """The filter, and a function that says for both directions whether frames of gvm1 pass."""
    if request.param == "fake":
        fake = FakeFrameFilter(FakeHostState(tmp_path / "host.json"), SystemClock())
        return fake, lambda: {fake.passes_frames("gvm1")}
    request.getfixturevalue("namespace")
    subprocess.run(["ip", "-batch", "-"], input=LINKS.encode(), check=True)
    frame_filter = NftFrameFilter(NftLibrary().run_script) if request.param == "library" else NftFrameFilter()
    return frame_filter, lambda: {frame_arrives("guest", "outside"), frame_arrives("outside", "guest")}


async def wait_until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110 - the kernel sends no event
            await asyncio.sleep(0.05)


def lease_spec(role: str, port: int, peer_port: int) -> LeaseSpec:
    addresses = {"address": f"127.0.0.1:{port}", "peer_address": f"127.0.0.1:{peer_port}"}
    return LeaseSpec(vm="vm", role=role, secret="secret", taps=("gvm1",), wait_ms=4000, **addresses)


async def test_lease_ends_by_itself_and_late_renewal_fails(network: Network) -> None:
    frame_filter, passes = network
    await wait_until(lambda: passes() == {True})
    await frame_filter.enforce(["gvm1"])
    assert passes() == {False}
    for number, duration_ms in ((10, HOUR_MS), (20, 500)):
        assert await frame_filter.begin_renewal(number, HOUR_MS)
        assert await frame_filter.renew(number, {"gvm1": duration_ms})
        await frame_filter.enforce(["gvm1", "gvm2"])  # keeps leases
        await wait_until(lambda ms=duration_ms: passes() == {ms == HOUR_MS})
    assert await frame_filter.begin_renewal(30, 10)
    limit_ms = SystemClock().monotonic_ms() + 50
    await wait_until(lambda: SystemClock().monotonic_ms() > limit_ms)
    assert not await frame_filter.renew(30, {"gvm1": HOUR_MS})
    assert passes() == {False}
    await frame_filter.enforce([])
    await wait_until(lambda: passes() == {True})


async def test_vm_has_network_as_long_as_other_host_grants_it(network: Network, tmp_path: Path) -> None:
    frame_filter, passes = network
    ports, own, other = (free_port(), free_port()), LeaseFiles(tmp_path / "own"), LeaseFiles(tmp_path / "other")
    leases = HostLeases(own, frame_filter)
    await leases.ensure(lease_spec("enforce", *ports))
    other.write_spec(lease_spec("grant", *reversed(ports)))
    assert passes() == {False}
    async with asyncio.TaskGroup() as group:
        guards = [
            group.create_task(Guard(files, frame_filter, SystemClock(), Logger()).run()) for files in (own, other)
        ]
        await wait_until(lambda: own.observe(own.spec("vm")).renewed_ms and passes() == {True})
        other.write_spec(lease_spec("none", *reversed(ports)))
        if isinstance(frame_filter, NftFrameFilter):
            await run_checked("nft", "flush", "ruleset")
        await wait_until(lambda: passes() == {False})
        await leases.remove("vm")
        await wait_until(lambda: passes() == {True})
        for guard in guards:
            guard.cancel()


async def test_closed_interface_passes_nothing_although_it_has_a_lease(network: Network) -> None:
    frame_filter, passes = network
    await wait_until(lambda: passes() == {True})
    assert not await frame_filter.can_close()
    await frame_filter.enforce(["gvm1"], ["gvm1"])
    assert await frame_filter.can_close()
    assert await frame_filter.begin_renewal(1, HOUR_MS)
    assert await frame_filter.renew(2, {"gvm1": HOUR_MS, "gvm2": HOUR_MS, "192.0.2.1": HOUR_MS, "::2": HOUR_MS})
    assert not await frame_filter.renew(2, {"gvm1": HOUR_MS})
    assert passes() == {False}
    await frame_filter.enforce(["gvm1"])
    await wait_until(lambda: passes() == {True})


async def test_guard_closes_interface_again_after_the_rules_were_deleted(network: Network, tmp_path: Path) -> None:
    """Fails if a guard that finds no rules for a closed lease does not stop the interface's frames in both directions
    within 60 s."""
    frame_filter, passes = network
    files = LeaseFiles(tmp_path / "leases")
    files.write_spec(msgspec.structs.replace(lease_spec("none", 1, 2), closed=True))
    await wait_until(lambda: passes() == {True})
    guard = asyncio.create_task(Guard(files, frame_filter, SystemClock(), Logger()).run())
    await wait_until(lambda: passes() == {False})
    guard.cancel()


@pytest.mark.parametrize("is_closed", [False, True])
async def test_new_agent_undoes_an_interrupted_change(network: Network, tmp_path: Path, is_closed: bool) -> None:
    """Fails if the filter, which begins as the opposite of the lease's file, does not stop or pass frames as that file
    says within 60 s of the first observation."""
    frame_filter, passes = network
    files = LeaseFiles(tmp_path / "leases")
    files.write_spec(msgspec.structs.replace(lease_spec("none", 1, 2), closed=is_closed))
    await frame_filter.enforce([], [] if is_closed else ["gvm1"])
    await wait_until(lambda: passes() == {is_closed})
    await HostLeases(files, frame_filter).observe()
    await wait_until(lambda: passes() == {not is_closed})


@pytest.mark.parametrize("lost", ["address", "peer_address", "second_address", "second_peer_address"])
async def test_lease_is_renewed_over_either_network_beside_a_silent_standby_node(tmp_path: Path, lost: str) -> None:
    own, other = LeaseFiles(tmp_path / "own"), LeaseFiles(tmp_path / "other")
    first, second = (free_port(), free_port()), (free_port(), free_port())

    def on_two_networks(role: str, order: int) -> LeaseSpec:
        address, peer_address = (f"127.0.0.1:{port}" for port in second[::order])
        spec = lease_spec(role, *first[::order])
        return msgspec.structs.replace(spec, second_address=address, second_peer_address=peer_address)

    with socket.socket(type=socket.SOCK_DGRAM) as silent:  # the guard can neither use this port nor get an answer
        silent.bind(("127.0.0.1", 0))
        spec = msgspec.structs.replace(on_two_networks("enforce", 1), **{lost: f"127.0.0.1:{silent.getsockname()[1]}"})
        own.write_spec(spec)
        own.write_spec(msgspec.structs.replace(spec, vm="unknown", taps=("gvm2",)))
        other.write_spec(on_two_networks("grant", -1))
        frame_filter = FakeFrameFilter(FakeHostState(tmp_path / "host.json"), SystemClock())
        guards = [
            asyncio.create_task(Guard(files, frame_filter, SystemClock(), Logger()).run()) for files in (own, other)
        ]
        await wait_until(lambda: own.observe(spec).renewed_ms)
        assert (frame_filter.passes_frames("gvm1"), frame_filter.passes_frames("gvm2")) == (True, False)
        granted = other.observe(spec)
        assert granted.granted_until_ms == granted.granted_ms + spec.wait_ms
        for guard in guards:
            guard.cancel()


class CountingFilter(FakeFrameFilter):
    """Records what each call enforces, and fails the first ``failures`` of them."""

    def __init__(self, directory: Path, failures: int = 0) -> None:
        super().__init__(FakeHostState(directory / "host.json"), SystemClock())
        self.calls: list[list[str]] = []
        self._failures = failures

    async def enforce(self, taps: Sequence[str], closed: Sequence[str] = ()) -> None:
        self.calls.append(list(taps))
        await asyncio.sleep(0)
        if len(self.calls) <= self._failures:
            raise HostError("program-failed", "nft has failed")
        await super().enforce(taps, closed)


async def test_new_agent_undoes_an_interrupted_first_change(tmp_path: Path) -> None:
    class InterruptedFilter(FakeFrameFilter):
        async def enforce(self, taps: Sequence[str], closed: Sequence[str] = ()) -> None:
            await super().enforce(taps, closed)
            raise HostError("program-failed", "nft has not ended in time")

    state, files = FakeHostState(tmp_path / "host"), LeaseFiles(tmp_path / "leases")
    frame_filter, spec = FakeFrameFilter(state, SystemClock()), lease_spec("none", 1, 2)
    with pytest.raises(HostError):
        await HostLeases(files, InterruptedFilter(state, SystemClock())).ensure(
            msgspec.structs.replace(spec, closed=True)
        )
    assert not frame_filter.passes_frames("gvm1")
    assert await HostLeases(files, frame_filter).observe() == {}
    assert frame_filter.passes_frames("gvm1")


@pytest.mark.parametrize(("secret", "is_fresh"), [("secret", True), ("new", False)])
def test_grant_of_a_replaced_standby_node_does_not_count(tmp_path: Path, secret: str, is_fresh: bool) -> None:
    """The new standby node does not know of it, and would not wait for its end."""
    files, spec = LeaseFiles(tmp_path / "leases"), lease_spec("request", 1, 2)
    files.write_spec(spec)
    files.record_renewal(spec.vm, 1000)
    changed = msgspec.structs.replace(spec, peer_address="127.0.0.1:3", secret=secret)
    files.write_spec(changed)
    assert files.observe(changed).is_fresh(1100) == is_fresh


def numbered_specs(count: int) -> list[LeaseSpec]:
    return [msgspec.structs.replace(lease_spec("enforce", 1, 2), vm=f"vm{n}", taps=(f"gvm{n}",)) for n in range(count)]


async def test_leases_that_change_together_are_one_transaction(tmp_path: Path) -> None:
    frame_filter, specs = CountingFilter(tmp_path), numbered_specs(200)
    leases = HostLeases(LeaseFiles(tmp_path / "leases"), frame_filter)
    await asyncio.gather(*map(leases.ensure, specs))
    changed = (leases.ensure(msgspec.structs.replace(spec, role="request")) for spec in specs[2:])
    await asyncio.gather(leases.remove("vm1"), *changed)
    assert frame_filter.calls == [[spec.taps[0] for spec in specs], ["gvm0"]]
    assert (await leases.observe()).keys() == {spec.vm for spec in specs} - {"vm1"}


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_lease_is_changed_although_the_call_that_took_it_along_ends(tmp_path: Path, is_cancelled: bool) -> None:
    frame_filter = CountingFilter(tmp_path, failures=1)
    leases = HostLeases(LeaseFiles(tmp_path / "leases"), frame_filter)
    first, second = (asyncio.create_task(leases.ensure(spec)) for spec in numbered_specs(2))
    while is_cancelled and not (frame_filter.calls and first.cancel()):  # noqa: ASYNC110
        await asyncio.sleep(0)
    with pytest.raises(asyncio.CancelledError if is_cancelled else HostError):
        await first
    await second
    assert frame_filter.calls == [["gvm0", "gvm1"], ["gvm1"]]
    assert list(await leases.observe()) == ["vm1"]


@pytest.fixture
def peer() -> Iterator[socket.socket]:
    with socket.socket(type=socket.SOCK_DGRAM) as connection:
        connection.bind(("127.0.0.1", 0))
        connection.setblocking(False)
        yield connection


async def test_guard_grants_signed_requests_only(tmp_path: Path, peer: socket.socket) -> None:
    files, spec = LeaseFiles(tmp_path / "leases"), lease_spec("grant", free_port(), peer.getsockname()[1])
    files.write_spec(spec)
    guard = Guard(files, NftFrameFilter(), SystemClock(), Logger())
    task = asyncio.create_task(guard.run())
    await wait_until(lambda: guard._transports)
    request = LeaseMessage("request", "vm", "nonce", HOUR_MS)
    grant, unknown = msgspec.structs.replace(request, kind="grant"), msgspec.structs.replace(request, vm="../vm")
    for data in (b"", b"\xff" * 2000, sign(request, "other"), sign(grant, "secret"), sign(unknown, "secret")):
        guard.datagram_received(data, None)
    assert files.observe(spec).granted_until_ms == 0
    files.write_spec(msgspec.structs.replace(spec, role="none"))  # before the guard's next round
    stranger = ("127.0.0.9", 9)  # it gets no answer, which goes to the host of the lease
    guard.datagram_received(sign(msgspec.structs.replace(request, nonce="refused"), "secret"), stranger)
    files.write_spec(spec)
    guard.datagram_received(sign(request, "secret"), stranger)
    assert await asyncio.get_running_loop().sock_recv(peer, 1000) == sign(grant, "secret")
    assert files.observe(spec).granted_until_ms > HOUR_MS
    task.cancel()
