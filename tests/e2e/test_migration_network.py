"""How real migrations use the links: several connections, the replication network, and a node of an earlier release."""

from __future__ import annotations

import hashlib
import itertools
import json
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from girginosvm.core.host.probes import PROBE_PORT
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.hypervisor.migration.rate_limit import HEAD_START_BYTES
from tests.integration.test_upgrade import releases
from tests.support import old_release
from tests.support.lab import loop_lvm
from tests.support.lab.cluster import LabCluster
from tests.support.lab.disk_moves import move, qemu_io, sent_bytes
from tests.support.lab.lab_node import NETWORK_OPTIONS
from tests.support.lab.memory_guest import build_memory_guest, wait_until_filled
from tests.support.lab.namespaces import run_command, wait_until
from tests.support.node_processes import LocalApi

pytestmark = pytest.mark.lab

FILLED_MIB = 96
LINK_BYTES_PER_S = 5 * MIB


@pytest.fixture
def cluster():
    with LabCluster(2) as lab:
        yield lab


def api(cluster):
    return LocalApi(cluster.hosts["h1"].root)


def start_nodes(cluster, **variables):
    """Form the cluster. ``variables`` has the environment of a node by its name."""
    for name, node in cluster.nodes.items():
        node.write_settings({})
        node.start(**variables.get(name, {}))
    cluster.join("h2")
    image = build_memory_guest(cluster.state / "guest", filled_mib=FILLED_MIB)
    cluster.nodes["h1"]("image", "upload", "guest", "--file", str(image))
    cluster.nodes["h1"]("net", "pool", "add", *NETWORK_OPTIONS)


def start_vm(cluster, name="web", memory_mib=1024):
    options = ("--image", "guest", "--network", "lab", "--memory", str(memory_mib), "--node", "h1", "--no-start")
    vm = cluster.nodes["h1"]("vm", "create", name, *options)["vm"]
    qemu_io(cluster, vm, 0, "write -P 7 1M 8M")
    cluster.nodes["h1"]("vm", "start", vm)
    wait_until_filled(cluster.hosts["h1"], FILLED_MIB)
    return vm


def memory_digest(host, vm):
    """The digest of the first GiB of a guest's memory, once the guest has halted."""

    def monitor(command):
        return host.run("virsh", "qemu-monitor-command", "--hmp", vm, command).stdout

    wait_until(lambda: "HLT=1" in monitor("info registers"), 60, "the guest to halt")
    file = host.root / "memory"
    file.touch()
    file.chmod(0o666)
    monitor(f'pmemsave 0 {GIB} "{file}"')
    assert file.stat().st_size == GIB
    with file.open("rb") as memory:
        file.unlink()
        return hashlib.file_digest(memory, "sha256").digest()


def memory_connections(target, vm):
    return target.run("ss", "-Hx").stdout.count(f"{vm}.memory")


def watch_move(cluster, target, observe, **options):
    """Move the VM, and return what ``observe`` has returned meanwhile."""
    seen = []
    with ThreadPoolExecutor(1) as pool:
        moving = pool.submit(move, api(cluster), "/v1/vms/web/migrate", target=target, **options)
        while not moving.done():
            seen.append(observe())
            time.sleep(0.1)
        moving.result()
    return seen


def on_switch(cluster, script):
    return run_command(cluster.switch.command_inside("sh", "-ec", script), True, 10).stdout


def add_replication_network(cluster):
    """Give hN the address 10.80.N.2, with AlmaLinux's congestion control.

    The switch routes these packets. On a bridge, the sender would know of their queue, unlike with a real switch.
    """
    for number, host in enumerate(cluster.hosts.values(), 1):
        ends = f"repl0 netns {host.pid} type veth peer name r{number} netns {cluster.switch.pids()[0]}"
        run_command(["ip", "link", "add", *ends.split()], True, 10)
        on_switch(cluster, f"ip address add 10.80.{number}.1/24 dev r{number}; ip link set r{number} up")
        host.run("sh", "-ec", f"ip address add 10.80.{number}.2/24 dev repl0; ip link set repl0 up")
        host.run("ip", "route", "add", "10.80.0.0/16", "via", f"10.80.{number}.1", "congctl", "cubic")
    on_switch(cluster, "echo 1 >/proc/sys/net/ipv4/ip_forward")
    on_switch(cluster, f"tc qdisc add dev r2 root tbf rate {LINK_BYTES_PER_S}bps burst 128kb limit 16mb")


@pytest.mark.parametrize("previous", old_release.UPDATING_RELEASES)
def test_guest_moves_both_ways_between_the_previous_release_and_this_one(cluster, previous):
    old_release.unpack_source(previous, cluster.state / "previous")
    start_nodes(cluster, h1={"PYTHONPATH": str(cluster.state / "previous"), "PYTHONDONTWRITEBYTECODE": ""})
    assert releases(api(cluster))["h1"][0] == previous.version
    vm, (old, new) = start_vm(cluster), cluster.hosts.values()
    memory = memory_digest(old, vm)
    move(api(cluster), "/v1/vms/web/migrate", target="h2")
    counts = watch_move(cluster, "h1", lambda: memory_connections(old, vm), bandwidth_mib_s=30)
    assert max(counts) >= 3, "the memory has one connection for control, and at least two for its pages"
    assert memory_digest(old, vm) == memory
    assert not new.qemu_pids()
    cluster.nodes["h1"]("vm", "stop", vm, "--force")
    qemu_io(cluster, vm, 0, "read -P 7 1M 8M")


def test_migration_leaves_room_on_the_replication_network_and_avoids_it_when_it_is_down(cluster):
    add_replication_network(cluster)
    start_nodes(
        cluster,
        h1={"GIRGINOSVM_REPLICATION_ADDRESS": "10.80.1.2", "GIRGINOSVM_MIGRATION_NETWORK": "replication"},
        h2={"GIRGINOSVM_REPLICATION_ADDRESS": "10.80.2.2"},
    )
    for name in cluster.nodes:
        api(cluster).wait_for(f"/v1/nodes/{name}", lambda node: node["replication_address"])
    vm, (first, second) = start_vm(cluster), cluster.hosts.values()
    memory = memory_digest(first, vm)

    def probe_and_read_queue():
        assert "refused" in first.run("bash", "-c", f": </dev/tcp/10.80.2.2/{PROBE_PORT}", check=False).stderr
        return json.loads(on_switch(cluster, "tc -json -statistics qdisc show dev r2"))[0]

    queues = watch_move(cluster, "h2", probe_and_read_queue)
    assert queues[-1]["bytes"] > FILLED_MIB * MIB > sent_bytes(first)
    assert queues[-1]["drops"] == 0
    # A host counts as failed when its answers are a second late.
    assert max(queue["backlog"] for queue in queues) < LINK_BYTES_PER_S / 4

    move(api(cluster), "/v1/vms/web/migrate", target="h1")  # h2 does not have the setting
    assert sent_bytes(second) > FILLED_MIB * MIB
    on_switch(cluster, "ip link set r2 down")
    move(api(cluster), "/v1/vms/web/migrate", target="h2")
    assert sent_bytes(first) > FILLED_MIB * MIB
    assert memory_digest(second, vm) == memory
    logged = re.findall(r"migration\.network.*?network\W+(\w+)", (first.state / "agent.log").read_text())
    assert logged == ["replication", "cluster"]
    on_switch(cluster, "ip link set r2 up")
    cluster.nodes["h2"]("node", "set", "h2", "--migration-network", "replication")
    before = sent_bytes(second)
    move(api(cluster), "/v1/vms/web/migrate", target="h1")
    assert sent_bytes(second) - before < FILLED_MIB * MIB


@pytest.mark.parametrize(
    ("place", "size_gb"), [({"path": "/srv/other"}, 8), ({"volume_group": loop_lvm.GROUP}, 2)], ids=("files", "lvm")
)
def test_limit_is_for_the_data_of_all_disks_together(cluster, place, size_gb):
    """With their empty parts, the disks would need longer than a move may take here."""
    for each in cluster.hosts.values():
        loop_lvm.install(each)
    start_nodes(cluster)
    node, host = cluster.nodes["h1"], cluster.hosts["h1"]
    options = ("--image", "guest", "--network", "lab", "--memory", "128", "--node", "h1", "--no-start")
    vm = node("vm", "create", "web", *options)["vm"]
    for number in (1, 2):
        move(api(cluster), "/v1/vms/web/disks", size_gb=size_gb)
        qemu_io(cluster, vm, number, "write -P 7 1G 100M")
    node("vm", "start", vm)
    wait_until_filled(host, FILLED_MIB)
    api(cluster).call("POST", "/v1/pools", {"name": "other", **place})
    api(cluster).wait_for("/v1/pools/other", lambda pool: len(pool["nodes"]) == 2)
    move(api(cluster), "/v1/vms/web/migrate", pool="other")  # QEMU then goes through the whole of each disk
    began_s, before = time.monotonic(), sent_bytes(host)
    seen = watch_move(
        cluster,
        "h2",
        lambda: (time.monotonic() - began_s, sent_bytes(host) - before),
        pool="default",
        bandwidth_mib_s=25,
    )
    assert 200 * MIB < seen[-1][1] < (200 + FILLED_MIB + 64) * MIB
    assert max(sent - 25 * MIB * seconds for seconds, sent in seen) < 2 * HEAD_START_BYTES + 8 * MIB
    node("vm", "stop", vm, "--force")
    for number in (1, 2):
        qemu_io(cluster, vm, number, "read -P 7 1G 100M")
        qemu_io(cluster, vm, number, "read -P 0 900M 124M")


def test_progress_leaves_room_for_the_memory_while_the_disks_are_copied(cluster):
    start_nodes(cluster)
    node, host = cluster.nodes["h1"], cluster.hosts["h1"]
    options = ("--image", "guest", "--network", "lab", "--memory", "128", "--node", "h1", "--no-start")
    vm = node("vm", "create", "web", *options)["vm"]
    qemu_io(cluster, vm, 0, "write -P 7 1M 60M")
    node("vm", "start", vm)
    wait_until_filled(host, FILLED_MIB)

    def progress():
        return [each["progress"] for each in api(cluster).call("GET", "/v1/operations?filter=state=running")["items"]]

    seen = [percent for each in watch_move(cluster, "h2", progress, bandwidth_mib_s=8) for percent in each if percent]
    assert len(set(seen)) > 4
    assert max(a - b for a, b in itertools.pairwise(seen)) <= 5, "QEMU adds only the video memory and the firmware"


def test_limit_does_not_leave_new_writes_for_the_pause(cluster):
    """With the limit, a third of these writes would be sent while the memory is copied."""
    start_nodes(cluster)
    node, host = cluster.nodes["h1"], cluster.hosts["h1"]
    options = ("--image", "guest", "--network", "lab", "--memory", "128", "--node", "h1", "--no-start")
    vm = node("vm", "create", "web", *options)["vm"]
    move(api(cluster), "/v1/vms/web/disks", size_gb=1)
    node("vm", "start", vm)
    wait_until_filled(host, FILLED_MIB)

    def is_running():
        return host.run("virsh", "domstate", vm, check=False).stdout.strip() == "running"

    with ThreadPoolExecutor(1) as pool:
        moving = pool.submit(move, api(cluster), "/v1/vms/web/migrate", target="h2", bandwidth_mib_s=3)
        wait_until(lambda: memory_connections(cluster.hosts["h2"], vm), 120, "the copy of the memory")
        before, write = sent_bytes(host), 'qemu-io -d virtio-disk2/virtio-backend "write -P 9 0 300M"'  # 1 is the seed
        assert not host.run("virsh", "qemu-monitor-command", "--hmp", vm, write).stdout.strip()
        wait_until(lambda: sent_bytes(host) - before > 300 * MIB or not is_running(), 120, "the copy of the writes")
        assert is_running()
        moving.result()
    node("vm", "stop", vm, "--force")
    qemu_io(cluster, vm, 1, "read -P 9 0 300M")


def test_guest_stays_whole_when_a_migration_over_several_connections_is_cancelled_or_loses_one(cluster):
    start_nodes(cluster)
    vm, (source, target) = start_vm(cluster), cluster.hosts.values()
    memory, pids = memory_digest(source, vm), source.qemu_pids()

    def request():
        return api(cluster).call("POST", "/v1/vms/web/migrate", {"target": "h2", "bandwidth_mib_s": 2}).get("operation")

    for end in (
        lambda: cluster.nodes["h1"]("vm", "migrate-cancel", vm, "--no-wait"),
        lambda: target.run("sh", "-c", "kill -9 $(pgrep --newest --full '[_]_migration-channel')"),
    ):
        operation = f"/v1/operations/{wait_until(request, 120, 'the migration to start')}"
        wait_until(lambda: memory_connections(target, vm) >= 3, 60, "the copy of the memory")
        end()
        wait_until(lambda path=operation: api(cluster).call("GET", path)["state"] == "failed", 120, "its end")
        wait_until(lambda: not target.qemu_pids(), 60, "the target to clean up")
        assert (source.qemu_pids(), source.run("virsh", "domstate", vm).stdout.strip()) == (pids, "running")
    move(api(cluster), "/v1/vms/web/migrate", target="h2")
    assert memory_digest(target, vm) == memory


def test_evacuation_moves_four_vms_at_a_time_over_ten_gigabits(cluster):
    """The kernel reports that speed for the lab's links."""
    start_nodes(cluster)
    for number in range(5):
        start_vm(cluster, f"web{number}", memory_mib=128)
    counts = []

    def is_empty():
        status = api(cluster).call("GET", "/v1/nodes/h1/evacuation")
        counts.append(sum(vm["state"] == "moving" for vm in status["items"]))
        return not status["remaining"]

    cluster.nodes["h1"]("node", "maintenance", "on", "h1")
    wait_until(is_empty, 240, "the end of the evacuation")
    assert (max(counts), len(cluster.hosts["h2"].qemu_pids())) == (4, 5)
