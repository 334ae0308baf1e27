"""DHCP servers and real clients in a ``NetworkLab``.

The script of the clients only writes down what they have received, so they change no file and no name of this machine.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import select
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path

from girginosvm.features.network.network.dhcp.reconciler import DhcpReconciler
from girginosvm.hypervisor.dhcp.rules import LOG_GROUP
from tests.support.lab.namespaces import wait_until

_SCRIPT = """#!/bin/sh
case "$1$reason" in bound | BOUND* | REBOOT | REBIND6) env >"$0.new" && mv "$0.new" "$0.lease" ;; esac
"""
_CONFIGURATION = """option routes code 121 = array of unsigned integer 8;
request subnet-mask, routers, domain-name-servers, host-name, interface-mtu, routes, dhcp6.name-servers;
"""


def _has_server():
    readers = Path("/proc/thread-self/net/netfilter/nfnetlink_log")  # appears when the first server loads its module
    return readers.exists() and str(LOG_GROUP) in readers.read_text()


@contextlib.contextmanager
def serving(namespace, work):
    """Run a coroutine function that serves DHCP during the block."""
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        task = loop.create_task(work())
        thread = threading.Thread(target=loop.run_until_complete, args=(asyncio.wait([task]),))
        namespace.call(thread.start)
        try:
            wait_until(lambda: task.done() or namespace.call(_has_server), 20, "the server")
            yield
        finally:
            loop.call_soon_threadsafe(task.cancel)
            thread.join()
            assert task.cancelled(), task.exception()


def start_servers(lab):
    """Let all nodes answer until the lab ends, or until the result is closed."""
    servers = lab.stack.enter_context(contextlib.ExitStack())
    for node in lab.nodes:
        reconciler = DhcpReconciler(node.context)
        node.reconcilers.append(reconciler)
        servers.enter_context(serving(node, reconciler._serve))
    return servers


def has_received_dhcp(frames):
    """Return whether a socket for IPv4 frames has got a request or a reply."""
    while select.select([frames], [], [], 0)[0]:
        if frames.recv(100)[34:38] in (b"\0\x44\0\x43", b"\0\x43\0\x44"):
            return True
    return False


def program(name):
    """The target system uses the clients of the machine."""
    path = shutil.which(name, path="/usr/sbin:/usr/bin:/machine/usr/sbin:/machine/usr/bin")
    assert path, f"{name} is missing; run make tools"
    return path


class Clients:
    """The clients of a guest without cloud-init. Each call is like a boot, and dhclient remembers its lease."""

    def __init__(self, lab, guest):
        self._guest, self.output = guest, ""
        self._folder = Path(lab.stack.enter_context(tempfile.TemporaryDirectory()))
        self._script = self._folder / "script"
        self._script.write_text(_SCRIPT)
        self._script.chmod(0o700)
        (self._folder / "conf").write_text(_CONFIGURATION)

    def udhcpc(self, *options):
        self._guest.run("ip", "-4", "address", "flush", "dev", "eth0")
        got = self._run(program("busybox"), "udhcpc", "-f", "-i", "eth0", "-s", self._script, *options)
        assert got.get("staticroutes") == got.get("msstaticroutes")
        words = got.get("staticroutes", "").split()
        values = (got.get(name, "") for name in ("ip", "subnet", "router", "dns", "hostname", "mtu"))
        return self._configure(list(zip(words[::2], words[1::2], strict=True)), *values)

    def dhclient(self):
        self._guest.run("ip", "-4", "address", "flush", "dev", "eth0")
        got, routes = self._dhclient("-4"), []
        numbers = got.get("new_routes", "").split()
        while numbers:
            end = 1 + (int(numbers[0]) + 7) // 8
            target = ".".join([*numbers[1:end], *"0000"][:4])
            routes.append((f"{target}/{numbers[0]}", ".".join(numbers[end : end + 4])))
            numbers = numbers[end + 4 :]
        names = ("ip_address", "subnet_mask", "routers", "domain_name_servers", "host_name", "interface_mtu")
        return self._configure(routes, *(got.get(f"new_{name}", "") for name in names))

    def dhclient6(self):
        """Return address and name servers. The guest's kernel asks for the router."""
        self._guest.set("ipv6/conf/eth0/router_solicitation_delay", 0)
        for is_off in (1, 0):
            self._guest.set("ipv6/conf/eth0/disable_ipv6", is_off)
        wait_until(lambda: "fe80" in self._guest.ip("address show eth0 -tentative"), 20, "the link-local address")
        got = self._dhclient("-6")
        self._guest.ip(f"address add {got['new_ip6_address']}/128 dev eth0")
        return got["new_ip6_address"], got.get("new_dhcp6_name_servers", "")

    def _dhclient(self, version):
        leases = self._folder / f"leases{version}"
        leases.touch()
        files = ("-sf", self._script, "-cf", self._folder / "conf", "-lf", leases, "--no-pid")
        return self._run(
            program("dhclient"), version, "-d", *files, "eth0", has_stored=lambda: "}" in leases.read_text()
        )

    def _run(self, *argv, has_stored=lambda: True):
        lease = self._script.with_suffix(".lease")
        lease.unlink(missing_ok=True)
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "env": {"PATH": "/usr/bin"}, "text": True}
        client = self._guest.call(subprocess.Popen, argv, **options)
        try:
            wait_until(lambda: client.poll() is not None or (lease.exists() and has_stored()), 20, "the lease")
        finally:
            client.kill()
            self.output = client.communicate()[0]
            print(self.output)
        return dict(line.split("=", 1) for line in lease.read_text().splitlines())

    def _configure(self, routes, *values):
        address, netmask, router, dns, name, mtu = values
        own = str(ipaddress.ip_interface(f"{address}/{netmask}"))
        routes = routes or ([("default", router)] if router else [])
        self._guest.ip(
            f"address add {own} dev eth0",
            *(f"route add {target} dev eth0" + ("" if via == "0.0.0.0" else f" via {via}") for target, via in routes),
        )
        return {"address": own, "router": router, "dns": dns, "name": name, "mtu": int(mtu or 0)}
