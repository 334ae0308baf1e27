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


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.host)])
def network(request: pytest.FixtureRequest, tmp_path: Path) -> Network:
    """The filter, and a function that says for both directions whether frames of gvm1 pass."""
    if request.param == "fake":
        fake = FakeFrameFilter(FakeHostState(tmp_path / "host.json"), SystemClock())
        return fake, lambda: {fake.passes_frames("gvm1")}
    request.getfixturevalue("namespace")
    subprocess.run(["ip", "-batch", "-"], input=LINKS.encode(), check=True)
    return NftFrameFilter(), lambda: {frame_arrives("guest", "outside"), frame_arrives("outside", "guest")}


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
    for number, duration_ms in ((1, HOUR_MS), (2, 500)):
        assert await frame_filter.begin_renewal(number, HOUR_MS)
        assert await frame_filter.renew(number, {"gvm1": duration_ms})
        await frame_filter.enforce(["gvm1", "gvm2"])  # keeps leases
        await wait_until(lambda ms=duration_ms: passes() == {ms == HOUR_MS})
    assert await frame_filter.begin_renewal(3, 10)
    limit_ms = SystemClock().monotonic_ms() + 50
    await wait_until(lambda: SystemClock().monotonic_ms() > limit_ms)
    assert not await frame_filter.renew(3, {"gvm1": HOUR_MS})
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


class CountingFilter(FakeFrameFilter):
    """Records what each call enforces, and fails the first ``failures`` of them."""

    def __init__(self, directory: Path, failures: int = 0) -> None:
        super().__init__(FakeHostState(directory / "host.json"), SystemClock())
        self.calls: list[list[str]] = []
        self._failures = failures

    async def enforce(self, taps: Sequence[str]) -> None:
        self.calls.append(list(taps))
        await asyncio.sleep(0)
        if len(self.calls) <= self._failures:
            raise HostError("program-failed", "nft has failed")
        await super().enforce(taps)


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
    await wait_until(lambda: guard._transport)
    request = LeaseMessage("request", "vm", "nonce", HOUR_MS)
    grant, unknown = msgspec.structs.replace(request, kind="grant"), msgspec.structs.replace(request, vm="../vm")
    for data in (b"", b"\xff" * 2000, sign(request, "other"), sign(grant, "secret"), sign(unknown, "secret")):
        guard.datagram_received(data, None)
    assert files.observe(spec).granted_until_ms == 0
    files.write_spec(msgspec.structs.replace(spec, role="none"))  # before the guard's next round
    guard.datagram_received(sign(msgspec.structs.replace(request, nonce="refused"), "secret"), None)
    files.write_spec(spec)
    guard.datagram_received(sign(request, "secret"), None)
    assert await asyncio.get_running_loop().sock_recv(peer, 1000) == sign(grant, "secret")
    assert files.observe(spec).granted_until_ms > HOUR_MS
    task.cancel()
