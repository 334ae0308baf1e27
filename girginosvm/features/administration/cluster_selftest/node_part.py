"""What one node tries in the acceptance test: the links to the next node, and each pool, network and destination."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import NamedTuple

from girginosvm.core.backup.destinations import restriction
from girginosvm.core.backup.vm_jobs import DeleteRepository
from girginosvm.core.errors import HostError
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest import plan
from girginosvm.features.administration.cluster_selftest.link_steps import (
    check_mtu,
    check_ports,
    exchange_frames,
    require_card,
)
from girginosvm.features.administration.cluster_selftest.records import OWN_VPC, HostVersions, Run, StepKind
from girginosvm.features.administration.cluster_selftest.step_runner import StepError, StepRunner
from girginosvm.features.administration.cluster_selftest.vm_steps import GuestSteps
from girginosvm.features.backup.destination.records import StoredDestination, all_destinations
from girginosvm.features.backup.destination.service import load_destination
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.network.records import Network
from girginosvm.features.replication.replication_network.migration_network import migration_network_of
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.records import Pool
from girginosvm.hypervisor.trial.interface import APPARMOR

_Work = Callable[[], Awaitable[Message]]


class _Place(NamedTuple):
    """A pool that works on this node, and the next node that has it too."""

    pool: Pool
    peer: HostVersions | None


class NodePart:
    """All nodes do their parts at the same time. Each has at most two VMs at once, and deletes them after each case."""

    def __init__(self, context: NodeContext, run: Run) -> None:
        self._context, self._run, self._setup = context, run, run.setup
        self.runner = StepRunner(context, run)
        self._others: list[HostVersions] = []
        self._places: list[_Place] = []
        self._unreachable = ""  # the node to which ports are closed

    async def run(self) -> None:
        """Do all steps. Raises PartEndedError if the log ends the part before."""
        context, runner = self._context, self.runner
        if await runner.step("node", "", self._check_node) != "passed":
            return
        self._others = await context.read(lambda reader: plan.following_nodes(reader, self._setup, context.node))
        for peer in self._others[:1]:
            chosen = await context.read(partial(migration_network_of, context=context))
            links = partial(plan.links, node=context.node, peer=peer.id, migration_network=chosen)
            for link in await context.read(links):
                if await runner.step("ports", link.name, partial(check_ports, context, link), peer.name) == "failed":
                    self._unreachable = peer.id
                await runner.step("mtu", link.name, partial(check_mtu, context, link), peer.name)
        for pool in await context.read(plan.pools):
            await self._try_pool(pool)
        for network in await context.read(lambda reader: plan.networks(reader, self._setup, context.node)):
            await self._try_network(network)
        for destination in await context.read(all_destinations):
            await self._try_destination(destination)
        await self._try_uefi()
        await runner.step("selinux", "", self._check_selinux)

    async def _check_node(self) -> Message:
        context = self._context
        if reason := (await context.read(nodes.unschedulable_nodes)).get(context.node):
            raise StepError("postponed", phrase("node {name} {why}", name=context.node_name, why=reason.message))
        if context.settings.fake_host:
            return phrase("this node only simulates its VMs")
        facts = await context.host.facts.observe()
        return phrase("VMs run with {acceleration}", acceleration=facts.acceleration.value.upper())

    async def _check_selinux(self) -> Message:
        """A denial is not a failure: the policy logs some for libvirt on healthy hosts. The runner lists them."""
        try:
            found = await self._context.host.trials.denials(self.runner.started_s)
        except HostError as error:
            raise StepError("left-out", error.cause, error.hint) from error
        if found.mode == APPARMOR and found.texts:
            return phrase(
                "this host uses AppArmor instead of SELinux; its denials matter only if another step has failed"
            )
        if found.mode == APPARMOR:
            return phrase("this host uses AppArmor instead of SELinux, and AppArmor has denied nothing")
        if found.mode == "disabled":
            return phrase("neither SELinux nor AppArmor is on")
        if found.texts:
            return phrase("SELinux is {mode}; its denials matter only if another step has failed", mode=found.mode)
        return phrase("SELinux is {mode}, and has denied nothing", mode=found.mode)

    @contextlib.asynccontextmanager
    async def _case(self, subject: str) -> AsyncIterator[GuestSteps]:
        """Yield the steps for new VMs, and delete these afterwards."""
        guest = GuestSteps(self._context, self._run, self.runner)
        yield guest
        self.runner.is_skipping = False
        if guest.vms:
            await self.runner.step("delete", subject, guest.delete)

    async def _needed(self, kind: StepKind, subject: str, work: _Work, peer: HostVersions | None = None) -> bool:
        """Do a step without which the rest of its case makes no sense."""
        has_passed = await self.runner.step(kind, subject, work, peer.name if peer else "") == "passed"
        self.runner.is_skipping |= not has_passed
        return has_passed

    async def _optional(self, kind: StepKind, subject: str, work: _Work, peer: HostVersions | None = None) -> bool:
        """Do a step that may be left out. After a failure the state of the VM is unknown, so its case ends."""
        state = await self.runner.step(kind, subject, work, peer.name if peer else "")
        self.runner.is_skipping |= state == "failed"
        return state == "passed"

    def _require_peer(self, peer: HostVersions | None) -> str:
        if peer is None:
            raise StepError("left-out", phrase("no other node both has this pool and accepts new VMs"))
        if peer.id == self._unreachable:
            raise StepError("left-out", phrase("this step depends on an earlier step that has not passed"))
        return peer.id

    async def _try_pool(self, pool: Pool) -> None:
        node, name = self._context.node, pool.name
        having = await self._context.read(lambda reader: plan.nodes_with_pool(reader, pool.id))
        peer = next((host for host in self._others if host.id in having), None)
        async with self._case(name) as guest:

            async def create() -> Message:
                await self._require_pool(pool)
                return await guest.create_with_marker(pool.id)

            if not await self._needed("create", name, create):
                return
            self._places.append(_Place(pool, peer))
            await self._optional("console", name, guest.open_consoles)
            await self._optional("flush", name, guest.measure_flush)
            await self._optional("snapshot", name, partial(guest.revert_to_snapshot, pool))
            has_moved = await self._optional("migration", name, lambda: guest.migrate(self._require_peer(peer)), peer)

            async def replicate() -> Message:
                other = self._require_peer(peer)
                return await guest.replicate(pool, node if has_moved else other)

            async def hand_over() -> Message:
                if not is_replicated:
                    raise StepError("left-out", phrase("this step depends on an earlier step that has not passed"))
                return await guest.migrate(node if has_moved else self._require_peer(peer))

            is_replicated = await self._optional("replication", name, replicate, peer)
            await self._optional("handover", name, hand_over, peer)
            await self._optional("resize", name, guest.enlarge_disk)

    async def _require_pool(self, pool: Pool) -> None:
        """Ask the host, since its last report may be a minute old. A volume group need not be on every node."""
        context = self._context
        facts = await context.host.volumes.facts(context.host_path(pool.path))
        if not facts.problem:
            return
        if pool.kind.reach == "cluster":
            says = phrase("the pool cannot take disks: {why}", why=facts.problem)
            raise StepError("failed", says, f"girginosvm storage pool check {pool.name}")
        is_used = await context.read(lambda reader: plan.has_disks_in(reader, pool.id, context.node))
        is_elsewhere = await context.read(lambda reader: bool(plan.nodes_with_pool(reader, pool.id)))
        if not pool.kind.holds_files and not facts.capacity_bytes and is_elsewhere and not is_used:
            raise StepError("left-out", facts.problem)
        advice = phrase("check how it is mounted, and look for errors of its disk: findmnt; dmesg")
        raise StepError("failed", phrase("the pool cannot take disks: {why}", why=facts.problem), advice)

    def _place(self) -> _Place:
        """Return the pool for the cases that test something else, if possible one that another node has too."""
        if not self._places:
            raise StepError("postponed", phrase("no VM could be created in any pool of this node"))
        return next((place for place in self._places if place.peer), self._places[0])

    def _peer(self) -> HostVersions | None:
        return self._place().peer if self._places else None

    async def _try_network(self, network: Network) -> None:
        """Where the network connects the nodes, the guest runs on the next one, so that its frames leave the host."""
        context, is_vpc = self._context, network.kind == "vpc"
        peer = self._peer() if network.kind in ("bridge", "vpc") and not network.node else None
        name = OWN_VPC if is_vpc else network.name
        async with self._case(name) as guest:

            async def exchange() -> Message:
                await require_card(context, network, is_shared=bool(self._others) and not network.node)
                self._require_usable(network, peer)
                pool = self._place().pool.id
                own = await guest.create(pool, network=network.id) if is_vpc else ""
                vm = await guest.create(pool, network=network.id, node=peer.id if peer else "")
                await self.runner.read_guest(vm)
                return await exchange_frames(context, network, vm, own, is_remote=peer is not None)

            await self._needed("network", name, exchange, peer)

    def _require_usable(self, network: Network, peer: HostVersions | None) -> None:
        if network.kind == "vpc":
            if peer is None:
                raise StepError("left-out", phrase("no other node both has this pool and accepts new VMs"))
        elif network.project:
            raise StepError("left-out", phrase("it belongs to project {project}", project=network.project))
        elif plan.has_public_addresses(network) and network.id not in self._setup.named_networks:
            says = phrase("the test takes a public address only if you name the network")
            raise StepError("left-out", says, f"girginosvm selftest --cluster --network {network.name}")

    async def _try_destination(self, destination: StoredDestination) -> None:
        """Another node restores the backup, as it would after the loss of this one."""
        context, name = self._context, destination.name
        peer = None if destination.is_on_own_disk else self._peer()
        async with self._case(name) as guest:

            async def back_up() -> Message:
                if not destination.settings.may_delete:  # the test could not remove its backup
                    reason = restriction(name, destination.mode)
                    raise StepError("left-out", reason, f"girginosvm backup destination test {name}")
                # First without a VM: the clean-up could never confirm that a place which it cannot reach is empty.
                spec = await load_destination(context, destination.id)
                await context.workers.run(DeleteRepository(spec, f"{context.cluster}/vm/{self._run.id}"))
                await guest.create_with_marker(self._place().pool.id, destination=destination.id)
                return await guest.back_up(destination.id)

            await self._needed("backup", name, back_up)
            await self._needed("restore", name, partial(guest.restore, peer.id if peer else context.node), peer)

    async def _try_uefi(self) -> None:
        peer = self._peer()
        async with self._case("") as guest:
            await self._needed("uefi", "", lambda: guest.boot_with_uefi(self._place().pool.id))
            await self._optional("uefi", "", lambda: guest.migrate(self._require_peer(peer)), peer)
