"""The start order across nodes, after a power failure and for a shutdown. Real processes on fake hosts."""

from __future__ import annotations

import asyncio
import io
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.logger import Logger
from girginosvm.daemon.guest_shutdown import GuestShutdown
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.libvirt.running_guests import Guest
from tests.integration.test_replicas import failpoints
from tests.support.node_cluster import start_voters
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import host_of, power_of

START_ORDER_FAILPOINTS = failpoints("guest_probes.open_ports")


class FakeGuests:
    """``RunningGuests`` on a fake host. ``history`` gets the requests and the ends of guests, which take ``off_s``."""

    def __init__(self, node, names, history, off_s):
        self._node, self._names, self._history, self._off_s = node, names, history, off_s

    async def observe(self):
        return tuple(Guest(vm, name, True) for vm, name in self._names.items() if power_of(self._node, vm) == "running")

    async def press_power_button(self, vm):
        self._history.append(f"ask {self._names[vm]}")
        await asyncio.sleep(self._off_s)
        self._history.append(f"{self._names[vm]} off")
        FakeDomains(host_of(self._node)).kill(vm, reason="host shutdown")

    ask_to_shut_down = press_power_button


def run_on(node, name, node_name):
    body = {"name": name, "image": "tiny", "memory_mb": 64, "node": node_name}
    node.wait_until(lambda: "vm" in node.call("POST", "/v1/vms", body), f"VM {name} to be accepted")
    return node.wait_for(f"/v1/vms/{name}", lambda reply: reply["state"] == "running")["id"]


def logged(node, event):
    return (node.root / "log").read_text().count(event)


def shut_down(nodes, vms):
    """Do on all hosts at once what ``girginosvm-guests.service`` does. Returns what has happened, in order."""
    history, names = [], {vm: name for name, vm in vms.items()}

    def on_host(node):
        # The first guest takes longer than a host waits for a silent agent.
        guests = FakeGuests(node, names, history, off_s=7 if power_of(node, vms["web"]) else 1)
        record = HostShutdown(node.root / "run/girginosvm")
        return asyncio.run(
            GuestShutdown(guests, record, Logger(io.StringIO()), timeout_s=180, with_unmanaged=False).run()
        )

    with ThreadPoolExecutor(3) as pool:
        assert all(pool.map(on_host, nodes.values()))
    return history


def test_order_holds_after_a_power_failure_of_all_hosts_and_in_reverse_for_their_shutdown(start_node):
    nodes = start_voters(start_node, 3)
    nodes["n1"].upload_image("tiny", create_qcow2(nodes["n1"].root / "tiny.qcow2"))
    assert nodes["n1"].call("PATCH", "/v1/safeguards/boot-quorum", {"enabled": False})["state"] == "off"
    places = {"db": "n2", "app": "n2", "web": "n1", "impatient": "n1"}
    vms = {name: run_on(nodes[node], name, node) for name, node in places.items()}
    for vm, after, terms in (
        ("app", "db", {"ready": "tcp:5432"}),
        ("web", "app", {}),
        ("impatient", "db", {"timeout_s": 2}),
    ):
        assert nodes["n1"].call("PUT", f"/v1/vms/{vm}/start-order/{after}", terms)["after"] == after
    for node in nodes.values():
        node.wait_for("/v1/start-order", lambda reply: len(reply["items"]) == 3)
    for node in nodes.values():
        node.pause()
    for node in nodes.values():
        node.end_after_kill()
        node.kill("agent")
        node.kill("raft")
        node.resume()
        node.stop()
    for name, node in places.items():
        FakeDomains(host_of(nodes[node])).kill(vms[name], reason="unknown")
    with host_of(nodes["n2"]).edit("guest_faults") as faults:
        faults[vms["db"]] = "deaf"

    def runs(name):
        return power_of(nodes[places[name]], vms[name]) == "running"

    first = nodes["n1"] = start_node("n1", again=True)  # it has no quorum, and its database says that all VMs run
    first.wait_until(partial(runs, "impatient"), "the start at the time limit")
    assert (logged(first, "vm.wait-timeout"), runs("web")) == (1, False)

    nodes |= {name: start_node(name, again=True) for name in ("n2", "n3")}
    for name, awaited in (("app", "db"), ("web", "app")):
        first.wait_for(f"/v1/vms/{name}", lambda vm, awaited=awaited: vm.get("start_wait", {}).get("vms") == [awaited])
    first.wait_for("/v1/events?filter=kind=vm.start-order-timeout", lambda reply: len(reply["items"]) == 1)
    assert [runs(name) for name in ("db", "app", "web")] == [True, False, False]
    for point in START_ORDER_FAILPOINTS:
        (fuse := nodes["n2"].root / "fuse").write_text(point)
        nodes["n2"].wait_until(lambda fuse=fuse: not fuse.exists(), "the kill")
    with host_of(nodes["n2"]).edit("guest_faults") as faults:
        faults.clear()
    first.wait_until(partial(runs, "web"), "the start of the last VM")
    assert (runs("app"), logged(first, "vm.wait-timeout")) == (True, 1)

    history = [each for each in shut_down(nodes, vms) if "impatient" not in each]
    assert history == ["ask web", "web off", "ask app", "app off", "ask db", "db off"]
