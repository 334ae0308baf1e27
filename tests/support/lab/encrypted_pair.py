"""Two hosts with a kernel, and the real drivers in them: a replicated disk, a VPC, a forwarded port, and WireGuard."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from girginosvm.core.host.network_types import Endpoint, ForwardedPort, ForwardingSpec, NetworkSpec, RoutingSpec
from girginosvm.core.host.replica_types import ReplicaSpec
from girginosvm.hypervisor.encryption.interface import EncryptionSpec, Peer, Tunnel
from tests.drivers.drbd_hosts import DrbdReplicaHosts
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.remote_encryption import RemoteEncryption
from tests.support.lab.wireguard_programs import install_command

GUESTS = ("10.9.0.10", "10.9.0.11")  # each in the namespace "guest" of its host
FORWARDED_PORT, GUEST_PORT = 2222, 7
VPC_MTU = 1450
_BRIDGE, _CIDR = "vpc-shop", "10.9.0.0/24"
_GUEST = """
ip -batch - <<END
netns add {name}
link add {bridge} up mtu {mtu} type bridge
link set {bridge} alias girginosvm
link add {name}0 up mtu {mtu} master {bridge} type veth peer name eth0 mtu {mtu} address {mac} netns {name}
END
ip -n {name} -batch - <<END
link set eth0 up
address add {address}/24 dev eth0
route add default via 10.9.0.1
END
"""


class EncryptedPair:
    """The disks use the replication network. The forwarded port leads to the guest of the second host."""

    def __init__(self, kernels: KernelHosts) -> None:
        self.switch, self.hosts = kernels.switch, kernels.hosts
        for host in self.hosts:
            host.run(*install_command("wg"))
        self.disks = DrbdReplicaHosts(kernels)
        self._services = [self.disks.first.replicas, self.disks.second.replicas]
        self.drivers = [RemoteEncryption(service, kernels.state / "encrypted") for service in self._services]

    async def replicate(self, name: str, addresses: tuple[str, ...] = ()) -> ReplicaSpec:
        """Create a disk to which the first host can write."""
        specs, first = await self.disks.create(name), self.disks.first
        nodes = tuple(replace(node, address=text) for node, text in zip(specs[0].nodes, addresses, strict=False))
        specs = [replace(spec, nodes=nodes or spec.nodes) for spec in specs]
        await asyncio.gather(*(service.ensure(spec) for service, spec in zip(self._services, specs, strict=True)))
        await first.wait_for(name, lambda replica: replica.peer_disk == "inconsistent", "the connection")
        await first.replicas.skip_first_sync(name)
        await self.wait_until_equal(specs[0])
        await first.replicas.promote(name)
        return specs[0]

    async def wait_until_equal(self, disk: ReplicaSpec) -> None:
        await self.disks.first.wait_for(disk.vm, lambda replica: replica.is_in_sync, "equal copies")

    def create_guests(self, name: str, bridge: str, mtu: int) -> None:
        for number, host in enumerate(self.hosts):
            values = {"name": name, "bridge": bridge, "mtu": mtu, "mac": _mac(number), "address": GUESTS[number]}
            host.run("sh", "-ec", _GUEST.format(**values))

    async def create_vpc(self) -> None:
        self.create_guests("guest", _BRIDGE, VPC_MTU)
        problems = await asyncio.gather(*(self._services[own].call("route", self._routing(own)) for own in (0, 1)))
        assert problems == [{}, {}], problems

    def _routing(self, own: int) -> RoutingSpec:
        nodes = ["" if number == own else host.address for number, host in enumerate(self.hosts)]
        endpoints = tuple(Endpoint(_mac(number), (GUESTS[number],), nodes[number]) for number in (0, 1))
        vpc = NetworkSpec(
            bridge=_BRIDGE,
            kind="vpc",
            number=1,
            mtu=VPC_MTU,
            cidrs=(_CIDR,),
            gateways=("10.9.0.1",),
            endpoints=endpoints,
        )
        target = {"address": GUESTS[1], "vm_port": GUEST_PORT, "node": nodes[1], "bridge": _BRIDGE, "cidr": _CIDR}
        forwarding = ForwardingSpec(ports=(ForwardedPort(protocol="udp", port=FORWARDED_PORT, network=1, **target),))
        return RoutingSpec((vpc,), "eth0", self.hosts[own].address, (nodes[1 - own],), forwarding=forwarding)

    async def spec(self, own: int) -> EncryptionSpec:
        """What a host has while encryption is on."""
        host, other = self.hosts[own], self.hosts[1 - own]
        keys = await self.drivers[1 - own].public_keys(other.name)
        tunnels = tuple(
            Tunnel(network, getattr(host, name), (Peer(other.name, keys[network], (getattr(other, name),)),))
            for network, name in (("cluster", "address"), ("replication", "replication_address"))
        )
        return EncryptionSpec(node=host.name, tunnels=tunnels, is_enforced=True, guest_mtu=VPC_MTU)

    async def encrypt(self) -> None:
        """Take the steps of `cluster encryption set --enabled`."""
        specs = await asyncio.gather(self.spec(0), self.spec(1))
        for is_enforced in (False, True):
            specs = [replace(spec, is_enforced=is_enforced) for spec in specs]
            problems = await asyncio.gather(*(self.drivers[own].apply(specs[own]) for own in (0, 1)))
            assert problems == ["", ""], problems
            await self.wait_for_tunnels(specs[0])

    async def wait_for_tunnels(self, spec: EncryptionSpec) -> None:
        for _ in range(10):
            observed = await self.drivers[0].observe(spec)
            if observed.is_complete and [link.state for link in observed.links] == ["works"] * 2:
                return
        raise AssertionError(f"{observed}\n{self.hosts[0].run('sh', '-c', 'wg; ip rule; nstat').stdout}")

    async def decrypt(self) -> None:
        await asyncio.gather(*(driver.remove() for driver in self.drivers))


def _mac(number: int) -> str:
    return f"52:54:00:00:09:0{number}"
