"""Nodes and guests as network namespaces, with the real commands, reconcilers and network drivers.

The nodes' uplinks end at the namespace ``outside``, which is their router. All namespaces end with this process.
"""

from __future__ import annotations

import asyncio
import ctypes
import inspect
import json
import select
import socket
import subprocess
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.features.arpguard.reconciler import ArpGuardReconciler
from girginosvm.features.firewall.reconciler import FirewallReconciler
from girginosvm.features.ipam.reconciler import AnnouncementReconciler
from girginosvm.features.migration.commands import MigrateVm
from girginosvm.features.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.network.reconciler import NetworkReconciler
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.cloud_init import network_config
from girginosvm.features.vm.load_desired import desired_vms
from girginosvm.features.vm.reports import ReportVm
from girginosvm.hypervisor.net.bridges import NetlinkBridges
from girginosvm.hypervisor.net.neighbours import HostNeighbours
from girginosvm.hypervisor.net.packet_filter import NftPacketFilter
from girginosvm.hypervisor.net.routing import KernelRouting
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_pool, create_vm

OUTSIDE, OUTSIDE6 = "198.51.100.1", "2001:db8:ffff::1"
ADMIN = Actor("local", "root", "root", Role.ADMIN)
_CLONE_NEWNET = 0x40000000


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

    def connect(self, server, address, port, *, source_port=0, seconds=20):
        """Open a TCP connection. Returns both ends, or None if there is no answer in time."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with server.socket(family) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(("", port))
            listener.listen()
            client = self.socket(family)
            client.bind(("", source_port))
            client.setblocking(False)
            client.connect_ex((address, port))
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


class NetworkNode(Namespace):
    def __init__(self, lab, member, number):
        super().__init__(lab.stack)
        self.id, self.address, self.mac = member, f"198.51.100.1{number}", f"02:00:00:00:00:1{number}"
        add_member(lab.engine, member, f"n{number}", self.address)
        add_pool(lab.engine, member)
        self.set("ipv4/conf/all/rp_filter", 1)  # as on AlmaLinux
        peer = f"name eth0 address {self.mac} netns {self.pid}"
        lab.outside.ip(f"link add n{number} up master switch type veth peer {peer}")
        self.ip(
            *("link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0"),
            f"address add 2001:db8:ffff::a{number}/64 dev eth0",
            *(f"route add default via {router}" for router in (OUTSIDE, OUTSIDE6)),
        )
        root = Path(lab.stack.enter_context(tempfile.TemporaryDirectory()))
        self.context = ReconcilerHarness(lab.engine, root, node=member).context
        self.restart_agent()

    def restart_agent(self):
        host = self.context.host
        host.bridges, host.filter = NetlinkBridges(), NftPacketFilter()
        host.routing, host.neighbours = KernelRouting(), HostNeighbours()
        kinds = (FirewallReconciler, NetworkReconciler, ArpGuardReconciler, AnnouncementReconciler)
        self.reconcilers = [kind(self.context) for kind in kinds]

    def reconcile(self):
        for reconciler in self.reconcilers:
            self.call(run_round, reconciler)


class Guest(Namespace):
    """Configured as cloud-init would do it."""

    def __init__(self, lab, node, vm):
        super().__init__(lab.stack)
        self.id, self.node = vm, node
        (self.nic,) = next(each for each in desired_vms(lab.engine.reader, node.context) if each.id == vm).nics
        self.address, self.address6 = self.nic.address, self.nic.address6.partition("/")[0]
        peer = f"name eth0 address {self.nic.mac} mtu {self.nic.mtu} netns {self.pid}"
        node.ip(f"link add {self.nic.tap} up mtu {self.nic.mtu} master {self.nic.bridge} type veth peer {peer}")
        config = json.loads(network_config((self.nic,)))["ethernets"]["eth0"]
        self.ip(
            *("link set eth0 up", *(f"address add {text} dev eth0" for text in config.get("addresses", ()))),
            *(
                f"route add {route['to']} via {route['via']} dev eth0 {'onlink' if route.get('on-link') else ''}"
                for route in config.get("routes", ())
            ),
            "link show eth0",  # this makes the kernel notice the carrier now
        )
        node.ip(f"link show {self.nic.tap}", f"link show {self.nic.bridge}")


class NetworkLab:
    def __init__(self, stack: ExitStack, node_count=2):
        self.stack, self.engine = stack, Engine()
        stack.callback(self.engine.close)
        self.engine.furnish()
        self.outside = Namespace(stack)
        addresses = (f"address add {text} dev switch" for text in (f"{OUTSIDE}/24", f"{OUTSIDE6}/64"))
        self.outside.ip("link add switch up address 02:00:00:00:00:01 type bridge", *addresses)
        self.nodes = [NetworkNode(self, member, n) for n, member in enumerate((FIRST, SECOND)[:node_count], 1)]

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

    def create_guest(self, network, node=0, **fields):
        node = self.nodes[node]
        name = f"vm{len(self.engine.log)}"
        vm = create_vm(self.engine, name, node=node.id, network=network["network"], **fields)["vm"]
        self.engine.run(ReportVm(vm=vm, node=node.id, state="running", observed_generation=1), node=node.id)
        self.reconcile()
        return Guest(self, node, vm)

    def migrate(self, guest):
        """Move a guest to the other node, in the order of a live migration."""
        source, target = guest.node, next(node for node in self.nodes if node is not guest.node)
        self.run(MigrateVm(vm=guest.id, target=target.id))
        self.engine.run(
            ReportTargetReady(vm=guest.id, node=target.id, generation=1, port=49152, root="/"), node=target.id
        )
        source.ip(f"link set {guest.nic.tap} netns {target.pid}")
        target.ip(f"link set {guest.nic.tap} master {guest.nic.bridge} up", f"link show {guest.nic.tap}")
        self.engine.run(CompleteMigration(vm=guest.id, node=source.id, generation=1), node=source.id)
        self.engine.run(ReportVm(vm=guest.id, node=target.id, state="running", observed_generation=2), node=target.id)
        guest.node = target
        self.reconcile()
