"""Nodes and guests as network namespaces, with the real commands, reconcilers and network drivers.

The nodes' uplinks end at the namespace ``outside``, which is their router. Each node has firewalld, NetworkManager and
a strict reverse path filter, as a new AlmaLinux host. All namespaces end with this process.
"""

from __future__ import annotations

import asyncio
import ctypes
import functools
import importlib
import inspect
import json
import select
import socket
import subprocess
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.host.host_types import ObservedDomain, ObservedNic, PowerState
from girginosvm.features.network.arpguard.reconciler import ArpGuardReconciler
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.ipam.reconciler import AnnouncementReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover, ReportTargetReady
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.on_host.cloud_init import network_config
from girginosvm.features.vm.vm.on_host.load_desired import readable_vms
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.hypervisor.conntrack.driver import KernelConnections
from girginosvm.hypervisor.net.bridges import NetlinkBridges
from girginosvm.hypervisor.net.neighbours import HostNeighbours
from girginosvm.hypervisor.net.packet_filter import NftPacketFilter
from girginosvm.hypervisor.net.routing import KernelRouting
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.network_services import HostServices
from tests.support.node_records import add_pool, create_vm

OUTSIDE, OUTSIDE6 = "198.51.100.1", "2001:db8:ffff::1"
ADMIN = Actor("local", "root", "root", Role.ADMIN)
_CLONE_NEWNET = 0x40000000


@functools.cache
def prepare_labs() -> None:
    """Do what the first lab of a process would do: import what the agent loads late, and create a database to copy."""
    REGISTRY.handlers(Command)
    importlib.import_module("pyroute2")
    with closing(Engine()) as engine:
        engine.furnish()


class Namespace:
    """A network namespace, which one thread keeps."""

    def __init__(self, stack):
        self._stack = stack
        self._thread = stack.enter_context(ThreadPoolExecutor(1))
        assert self.call(ctypes.CDLL(None).unshare, _CLONE_NEWNET) == 0
        self.pid = self.call(threading.get_native_id)
        self.set("ipv6/conf/default/accept_dad", 0)

    def call(self, function, *arguments, **options):
        """Call a function or a coroutine function inside."""
        result = self._thread.submit(function, *arguments, **options).result()
        return self.call(asyncio.run, result) if inspect.iscoroutine(result) else result

    def run(self, *argv, stdin=""):
        done = self.call(subprocess.run, argv, input=stdin, text=True, capture_output=True, check=False)
        assert done.returncode == 0, f"{argv} {stdin}: {done.stderr}{done.stdout}"
        return done.stdout

    def ip(self, *commands):
        return self.run("ip", "-batch", "-", stdin="\n".join(commands))

    def set(self, name, value):
        self.call(Path("/proc/sys/net", name).write_text, str(value))

    def socket(self, *kind):
        opened = self._stack.enter_context(self.call(socket.socket, *kind))
        opened.settimeout(20)
        return opened

    def frames(self, device, protocol=3):
        """A socket that sends and receives frames."""
        opened = self.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self.call(opened.bind, (device, protocol))
        return opened

    def connect(self, server, address, port, *, source="", source_port=0, server_port=0, seconds=20):
        """Open a TCP connection. Returns both ends, or None if there is no answer in time."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with server.socket(family) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(("", server_port or port))
            listener.listen()
            client = self.socket(family)
            client.bind((source, source_port))
            client.setblocking(False)
            self.call(lambda: client.connect_ex(socket.getaddrinfo(address, port)[0][4]))  # it may name a device
            if not select.select([listener], [], [], seconds)[0]:
                client.close()
                return None
            accepted = self._stack.enter_context(listener.accept()[0])
        for end in (client, accepted):
            end.settimeout(20)
        return client, accepted

    def seen_as(self, server, address, port=80):
        """The address from which a server sees a connection come."""
        ends = self.connect(server, address, port)
        assert ends, f"no connection to {address}, port {port}"
        return ends[1].getpeername()[0]

    def is_blocked(self, server, address, port=80):
        """Packets between namespaces arrive before the call that sends them returns, so the wait is short."""
        return self.connect(server, address, port, seconds=0.2) is None


class _Domains(dict):
    """Stands for libvirt: the domain of each guest of a node, by its id."""

    async def observe(self, only=None):
        return tuple(domain for domain in self.values() if only is None or domain.id in only)


class NetworkNode(Namespace):
    def __init__(self, lab, member, number, cluster_address):
        super().__init__(lab.stack)
        self.id, self.address, self.mac = member, f"198.51.100.1{number}", f"02:00:00:00:00:1{number}"
        self.address6 = f"2001:db8:ffff::a{number}"
        host = f"[{cluster_address}]" if ":" in cluster_address else cluster_address or self.address
        add_member(lab.engine, member, f"n{number}", host)
        add_pool(lab.engine, member)
        self.set("ipv4/conf/all/rp_filter", 1)  # as on AlmaLinux
        peer = f"name eth0 address {self.mac} netns {self.pid}"
        lab.outside.ip(f"link add n{number} up master switch type veth peer {peer}")
        self.ip(
            *("link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0"),
            f"address add {self.address6}/64 dev eth0",
            *(f"route add default via {router}" for router in (OUTSIDE, OUTSIDE6)),
        )
        self._root = Path(lab.stack.enter_context(tempfile.TemporaryDirectory()))
        self.context = ReconcilerHarness(lab.engine, self._root, node=member).context
        self.context.host.domains = self.domains = _Domains()
        self.restart_agent()

    def nmcli(self, *commands):
        for command in commands:
            self.services.run("nmcli", *command.split())

    def give_uplink_to_network_manager(self):
        """Make eth0 the connection ``uplink``. NetworkManager then puts it into the default zone of firewalld."""
        ipv4 = f"ipv4.method manual ipv4.addresses {self.address}/24 ipv4.gateway {OUTSIDE} ipv4.dad-timeout 0"
        ipv6 = f"ipv6.method manual ipv6.addresses {self.address6}/64 ipv6.gateway {OUTSIDE6}"
        self.nmcli(f"connection add type ethernet con-name uplink ifname eth0 {ipv4} {ipv6}", "connection up uplink")

    def restart_agent(self):
        host = self.context.host
        host.bridges, host.filter = NetlinkBridges(), NftPacketFilter()
        host.routing, host.neighbours = KernelRouting(self._root), HostNeighbours()
        host.connections = KernelConnections(self._root)
        kinds = (FirewallReconciler, NetworkReconciler, ArpGuardReconciler, AnnouncementReconciler)
        self.reconcilers = [kind(self.context) for kind in kinds]

    def reconcile(self):
        for reconciler in self.reconcilers:
            self.call(run_round, reconciler)

    def notice_guests(self):
        """Run the round that an event of libvirt starts."""
        self.call(run_round, next(each for each in self.reconcilers if each.name == "network"))


class Guest(Namespace):
    """Configured as cloud-init would do it."""

    def __init__(self, lab, node, vm):
        super().__init__(lab.stack)
        self.id, self.node, self.generation = vm, node, 1
        (self.nic,) = next(each for each in readable_vms(lab.engine.reader, node.context)[0] if each.id == vm).nics
        self.address, self.address6 = self.nic.address, self.nic.address6.partition("/")[0]
        nics = (ObservedNic(self.nic.mac, self.nic.bridge, self.nic.tap),)
        node.domains[vm] = ObservedDomain(id=vm, name=vm, managed=True, power=PowerState.RUNNING, nics=nics)
        peer = f"name eth0 address {self.nic.mac} mtu {self.nic.mtu} netns {self.pid}"
        node.ip(f"link add {self.nic.tap} up mtu {self.nic.mtu} master {self.nic.bridge} type veth peer {peer}")
        config = json.loads(network_config((self.nic,)))["ethernets"]["eth0"]
        self.ip(
            *("link set eth0 up", *(f"address add {text} dev eth0" for text in config.get("addresses", ()))),
            *(
                f"route replace {route['to']} via {route['via']} dev eth0 scope {route.get('scope', 'global')}"
                + (" onlink" if route.get("on-link") else "")
                for route in config.get("routes", ())
            ),
            *([f"route add default via {config['gateway4']} dev eth0"] if "gateway4" in config else ()),
            "link show eth0",  # this makes the kernel notice the carrier now
        )
        node.ip(f"link show {self.nic.tap}", f"link show {self.nic.bridge}")


class NetworkLab:
    """``cluster_addresses`` are on a second card of two nodes, eth1. Without them the cluster uses the uplinks."""

    def __init__(self, stack: ExitStack, node_count=2, *, cluster_addresses=("", ""), has_services=True):
        self.stack, self.engine = stack, Engine()
        stack.callback(self.engine.close)
        self.engine.furnish()
        self.outside = Namespace(stack)
        addresses = (f"address add {text} dev switch" for text in (f"{OUTSIDE}/24", f"{OUTSIDE6}/64"))
        self.outside.ip("link add switch up address 02:00:00:00:00:01 type bridge", *addresses)
        self.nodes = [NetworkNode(self, (FIRST, SECOND)[n], n + 1, cluster_addresses[n]) for n in range(node_count)]
        if all(cluster_addresses):
            self._connect_second_cards(cluster_addresses)
        if has_services:
            for node in self.nodes:
                node.services = HostServices(stack, node)
            for node in self.nodes:
                node.services.wait_ready()

    def _connect_second_cards(self, addresses):
        first, second = self.nodes
        first.ip(f"link add eth1 type veth peer name eth1 netns {second.pid}")
        for node, address in zip(self.nodes, addresses, strict=True):
            node.ip("link set eth1 up", f"address add {address}/{64 if ':' in address else 24} dev eth1")

    def run(self, command):
        """Run a user's command on the first node, and then the reconcilers of all."""
        if check := REGISTRY.handlers(Command).get(type(command)):
            command = self.nodes[0].call(check, self.nodes[0].context, command, ADMIN)
        result = self.engine.run(command)
        self.reconcile()
        return result

    def reconcile(self):
        for node in self.nodes:
            node.reconcile()
        problems = self.engine.rows("SELECT problem FROM network_problem UNION SELECT problem FROM firewall_found")
        assert not any(row["problem"] for row in problems), problems

    def wait_for_next_check(self):
        """Let the time pass after which nodes read their hosts again, and run that round."""
        interval_ms = int(NetworkReconciler.resync_s * 1000)
        self.engine.now_ms += interval_ms
        self.engine.ahead_ms += interval_ms
        self.reconcile()

    def create_guest(self, network, node=0, **fields):
        node = self.nodes[node]
        name = f"vm{len(self.engine.log)}"
        vm = create_vm(self.engine, name, node=node.id, network=network["network"], **fields)["vm"]
        self.engine.run(ReportVm(vm=vm, node=node.id, state="running", observed_generation=1), node=node.id)
        self.reconcile()
        guest = Guest(self, node, vm)
        node.notice_guests()
        return guest

    def delete_guest(self, guest):
        guest.node.ip(f"link delete {guest.nic.tap}")
        del guest.node.domains[guest.id]
        self.engine.run(DestroyVm(vm=guest.id, force=True, purge=True))
        gone = ReportVm(vm=guest.id, node=guest.node.id, state="gone", observed_generation=guest.generation + 1)
        self.engine.run(gone, node=guest.node.id)
        self.reconcile()

    def begin_migration(self, guest):
        """Let the other node get ready for a guest, and return that node."""
        target = next(node for node in self.nodes if node is not guest.node)
        self.run(MigrateVm(vm=guest.id, target=target.id))
        self.engine.run(
            ReportTargetReady(vm=guest.id, node=target.id, generation=guest.generation, port=49152, root="/"),
            node=target.id,
        )
        return target

    def migrate(self, guest):
        """Move a guest to the other node, in the order of a live migration."""
        source, target = guest.node, self.begin_migration(guest)
        source.ip(f"link set {guest.nic.tap} netns {target.pid}")
        target.domains[guest.id] = source.domains.pop(guest.id)
        target.ip(f"link set {guest.nic.tap} master {guest.nic.bridge} up", f"link show {guest.nic.tap}")
        self.engine.run(CompleteMigration(vm=guest.id, node=source.id, generation=guest.generation), node=source.id)
        for row in self.engine.rows("SELECT vm, node, generation FROM vm_leftover"):
            self.engine.run(ReportLeftover(**row), node=source.id)
        guest.node, guest.generation = target, guest.generation + 1
        self.engine.run(
            ReportVm(vm=guest.id, node=target.id, state="running", observed_generation=guest.generation), node=target.id
        )
        self.reconcile()
