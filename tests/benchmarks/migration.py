"""Live migration of a real VM between two virtual hosts, and the evacuation of a host. The comparison moves the same
guest with virsh, with the same disk, between the same hosts.

``MIGRATIONS`` sets the number of runs, and ``EVACUATED`` the number of VMs in the evacuation; 0 leaves it out.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import cycle, islice, pairwise
from statistics import median
from typing import NamedTuple

from girginosvm.hypervisor.migration.switchover import FIRST_DOWNTIME_MS
from tests.benchmarks.result_table import format_range, print_row, ratio
from tests.support.certificates import Authority
from tests.support.lab import guest_image
from tests.support.lab.cluster import MAX_BOOTING_VMS, LabCluster
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import CommandError
from tests.support.lab.namespaces import wait_until
from tests.support.node_processes import LocalApi

RUNS = max(3, int(os.environ.get("MIGRATIONS", "5")) | 1)  # odd, so that both VMs have left h1 before its evacuation
EVACUATED_VMS = int(os.environ.get("EVACUATED", "10"))
OTHER_DOMAINS = 200
EVACUATIONS = 3
PINGS_PER_S = 20
FINE_PINGS_PER_S = 100
PLAIN = "plain"
TLS = ("--tls", "--tls-destination", "host")
IMAGES = "/var/lib/libvirt/images"
PLAIN_ADDRESS = "10.78.0.191"


class Gap(NamedTuple):
    """The longest time between the answers to ``PINGS_PER_S`` pings, and to ``FINE_PINGS_PER_S``."""

    coarse_ms: float
    fine_ms: float


def measure() -> None:
    with LabCluster(2) as cluster:
        give_qemu_certificates(cluster)
        cluster.start_nodes(guest_image.tiny_image())
        cluster.join("h2")
        cluster.wait_for_voters(2)
        address = _create_vm(cluster, "web", "10.78.0.190")
        replace_by_plain_vm(cluster, PLAIN, _create_vm(cluster, PLAIN, PLAIN_ADDRESS))
        _measure_migrations(cluster, address)
        _measure_beside_other_domains(cluster, address)
        if EVACUATED_VMS:
            _measure_evacuation(cluster)


def give_qemu_certificates(cluster: LabCluster) -> None:
    """Set the hosts up for `virsh migrate --tls`."""
    files = Authority(cluster.state, "qemu-tls").credentials("qemu")
    folder = files.ca.parent
    shutil.copy(files.ca, folder / "ca-cert.pem")
    for name in ("server-cert", "server-key", "client-cert", "client-key"):
        shutil.copy(folder / "qemu.pem", folder / f"{name}.pem")
    for host in cluster.hosts.values():
        with (host.state / "etc/qemu.conf").open("a") as settings:
            settings.write(f'migrate_tls_x509_cert_dir = "{folder}"\n')
        host.kill_libvirtd()
        host.start_libvirtd()


def _measure_migrations(cluster: LabCluster, address: str) -> None:
    durations_s: dict[str, list[float]] = defaultdict(list)
    gaps: dict[str, list[Gap]] = defaultdict(list)
    ways = cycle((("h1", "h2"), ("h2", "h1")))
    for target in islice(cycle(("h2", "h1")), RUNS):
        with longest_gap(cluster.hosts["h1"], address, gaps["ours"]):
            durations_s["ours"].append(seconds_of(partial(migrate, cluster, "web", target)))
            listing_s = seconds_of(partial(_wait_until_listed, cluster, "web", target))
        durations_s["listed"].append(durations_s["ours"][-1] + listing_s)
        for kind, way in zip(("plain", "tls", "limited"), ways, strict=False):
            if kind == "limited":
                cluster.hosts[way[0]].run("virsh", "migrate-setmaxdowntime", PLAIN, str(FIRST_DOWNTIME_MS))
            with longest_gap(cluster.hosts["h1"], PLAIN_ADDRESS, gaps[kind]):
                durations_s[kind].append(migrate_with_virsh(cluster, PLAIN, *way, *(TLS if kind == "tls" else ())))
    plain, limited = "virsh migrate --copy-storage-all", f"migrate-setmaxdowntime {FIRST_DOWNTIME_MS}"
    times_ms = {kind: [1000 * each for each in values] for kind, values in durations_s.items()}
    coarse_ms = {kind: [gap.coarse_ms for gap in values] for kind, values in gaps.items()}
    fine_ms = {kind: [gap.fine_ms for gap in values] for kind, values in gaps.items()}
    for label, ours, name, theirs in (
        ("live migration with disk, the command", times_ms["ours"], plain, times_ms["plain"]),
        ("the same, beside virsh with encryption", times_ms["ours"], "--tls", times_ms["tls"]),
        ("the same, and a `vm list` that shows it", times_ms["listed"], plain, times_ms["plain"]),
        (f"longest gap of a ping, {PINGS_PER_S} each second", coarse_ms["ours"], plain, coarse_ms["plain"]),
        ("the same, beside virsh with our limit of the pause", coarse_ms["ours"], limited, coarse_ms["limited"]),
        (f"the same, with {FINE_PINGS_PER_S} pings each second", fine_ms["ours"], limited, fine_ms["limited"]),
    ):
        _print_beside(label, ours, name, theirs, "ms")


def _print_beside(label: str, ours: list[float], name: str, theirs: list[float], unit: str) -> None:
    comparison = f"{name}: {format_range(theirs, unit)}; {ratio(median(ours), median(theirs))}; {len(ours)} runs each"
    print_row(label, format_range(ours, unit), comparison)


def _measure_beside_other_domains(cluster: LabCluster, address: str) -> None:
    """Move the VM to h1 and back, while both hosts have many stopped domains."""
    names = [f"other{number}" for number in range(OTHER_DOMAINS)]
    for host in cluster.hosts.values():
        for name in names:
            xml = f"<domain type='qemu'><name>{name}</name><memory>65536</memory><os><type>hvm</type></os></domain>"
            (host.root / f"{name}.xml").write_text(xml)
        host.run("virsh", "; ".join(f"define {host.root}/{name}.xml" for name in names))
    time.sleep(5)  # the nodes report them as unmanaged VMs
    durations_s: list[float] = []
    gaps: list[Gap] = []
    for target in islice(cycle(("h1", "h2")), RUNS - 1):
        with longest_gap(cluster.hosts["h1"], address, gaps):
            durations_s.append(seconds_of(partial(migrate, cluster, "web", target)))
    gap = f"longest gap of a ping: {format_range((each.coarse_ms for each in gaps), 'ms')}; {RUNS - 1} runs"
    print_row(f"live migration beside {OTHER_DOMAINS} stopped domains", format_range(durations_s, "s"), gap)
    for host in cluster.hosts.values():
        host.run("virsh", "; ".join(f"undefine {name}" for name in names))


def _measure_evacuation(cluster: LabCluster) -> None:
    """Move all VMs from h1 to h2, and the same guests back with virsh."""
    node, api = cluster.nodes["h1"], LocalApi(cluster.hosts["h2"].root)
    addresses = {f"e{number}": f"10.78.0.{110 + number}" for number in range(EVACUATED_VMS)}
    with ThreadPoolExecutor(MAX_BOOTING_VMS) as pool:
        list(pool.map(partial(_create_vm, cluster), addresses, addresses.values()))

    def run_on(name: str) -> bool:
        vms = api.call("GET", "/v1/vms")["items"]
        return all((vm["node"], vm["state"]) == (name, "running") for vm in vms if vm["name"] in addresses)

    def set_maintenance(word: str, target: str) -> None:
        node("node", "maintenance", word, "h1")
        wait_until(partial(run_on, target), 600, f"all VMs to run on {target}")

    def move_with_virsh(count: int, *options: str) -> float:
        source, target = next(ways)
        began = time.perf_counter()
        with ThreadPoolExecutor(count) as pool:
            list(pool.map(lambda name: migrate_with_virsh(cluster, name, source, target, *options), addresses))
        return time.perf_counter() - began

    durations_s, ways = list[float](), cycle((("h2", "h1"), ("h1", "h2")))
    for run in range(EVACUATIONS):
        if run:
            set_maintenance("off", "h1")
        time.sleep(2)  # the nodes delete what the last moves have left
        durations_s.append(seconds_of(partial(set_maintenance, "on", "h2")))
    with ThreadPoolExecutor(MAX_BOOTING_VMS) as pool:
        list(pool.map(partial(replace_by_plain_vm, cluster), addresses, addresses.values()))
    label = f"evacuation of a host with {EVACUATED_VMS} VMs"
    for count in (2, 4):
        comparison = f"virsh migrate --copy-storage-all, {count} at a time: {move_with_virsh(count):.1f} s"
        print_row(f"{label}, one run", f"{durations_s[0]:.1f} s", comparison)
    encrypted_s = [move_with_virsh(2, *TLS) for _ in range(EVACUATIONS)]
    _print_beside(f"{label}, beside virsh with encryption", durations_s, "--tls, 2 at a time", encrypted_s, "s")


def seconds_of(action: Callable[[], object]) -> float:
    began = time.perf_counter()
    action()
    return time.perf_counter() - began


def _create_vm(cluster: LabCluster, name: str, address: str) -> str:
    options = ("--image", "tiny", "--network", "lab", "--memory", "128", "--address", address, "--node", "h1")
    cluster.nodes["h1"]("vm", "create", name, *options)
    wait_until(lambda: cluster.hosts["h1"].answers_ping(address), 180, f"a ping from {address}")
    return address


def migrate(cluster: LabCluster, name: str, target: str) -> None:
    node = cluster.nodes[target]

    def is_accepted() -> bool:
        try:
            node("vm", "migrate", name, "--target", target)
        except CommandError as error:
            if not re.search("node-unheard|vm-off|leftover|vm-busy", str(error)):
                raise
            return False
        return True

    wait_until(is_accepted, 60, "the migration to start")


def _wait_until_listed(cluster: LabCluster, name: str, node: str) -> None:
    def is_running() -> bool:
        row = cluster.nodes[node].find_vm(name) or {}
        return (row.get("node"), row.get("state")) == (node, "running")

    wait_until(is_running, 300, f"{name} to run on {node}")


def replace_by_plain_vm(cluster: LabCluster, name: str, address: str) -> None:
    """Replace a VM by one of virsh on the same host: the same guest, with copies of its disk and its seed."""
    node = cluster.nodes["h1"]
    row = node.find_vm(name) or {}
    host = cluster.hosts[row["node"]]
    xml = host.run("virsh", "dumpxml", "--inactive", row["id"]).stdout
    node("vm", "stop", name, "--force")
    node.wait_state(name, "stopped")
    disk, _ = re.findall(r"<source file='([^']*)'", xml)
    host.run("qemu-img", "convert", "-O", "qcow2", disk, f"{IMAGES}/{name}.qcow2")
    xml = with_copied_seed(cluster, name, xml)
    node("vm", "delete", name, "--purge", "--force")
    wait_until(lambda: node.find_vm(name) is None, 60, "the VM to be deleted")
    start_plain_vm(host, name, xml.replace(disk, f"{IMAGES}/{name}.qcow2"), address)


def with_copied_seed(cluster: LabCluster, name: str, xml: str) -> str:
    """Copy the seed of a domain to all hosts, and return its definition with that copy."""
    seed = re.findall(r"<source file='([^']*)'", xml)[-1]
    for other in cluster.hosts.values():
        shutil.copy(seed, other.state / f"libvirt/images/{name}.iso")
        (other.state / f"libvirt/images/{name}.iso").chmod(0o644)
    return xml.replace(seed, f"{IMAGES}/{name}.iso")


def start_plain_vm(host: LabHost, name: str, xml: str, address: str) -> None:
    """Start a domain that girginosvm does not manage from the definition of a VM."""
    xml = re.sub(r"<uuid>.*?</uuid>", f"<uuid>{uuid.uuid4()}</uuid>", xml)
    xml = re.sub(r"<name>.*?</name>", f"<name>{name}</name>", xml)
    for element in ("metadata", "serial", "console", "graphics"):  # they have paths of girginosvm
        xml = re.sub(rf"<{element}\b.*?</{element}>", "", xml, flags=re.DOTALL)
    xml = re.sub(r"<target dev='gvm[^']*'/>", "", xml)
    (host.root / f"{name}.xml").write_text(xml)
    host.run("virsh", "define", str(host.root / f"{name}.xml"))
    host.run("virsh", "start", name)
    if address:
        wait_until(lambda: host.answers_ping(address), 180, "a ping from the VM of virsh")


def migrate_with_virsh(
    cluster: LabCluster, name: str, source: str, target: str, *options: str, disk_gib: int = 1
) -> float:
    """Move a running domain with its disk, and return the seconds that this takes."""
    cluster.hosts[target].run("qemu-img", "create", "-q", "-f", "qcow2", f"{IMAGES}/{name}.qcow2", f"{disk_gib}G")
    return run_virsh_migrate(cluster, name, source, target, "--copy-storage-all", *options)


def run_virsh_migrate(cluster: LabCluster, name: str, source: str, target: str, *options: str) -> float:
    """Move a running domain, and return the seconds that this takes."""
    target_host = cluster.hosts[target]
    options = ("--live", "--persistent", "--undefinesource", *options)
    argv = ["virsh", "-c", cluster.hosts[source].uri, "migrate", *options, name, target_host.uri]
    argv += ["--migrateuri", f"tcp://{target_host.address}"]
    return seconds_of(lambda: subprocess.run(argv, check=True, capture_output=True, timeout=300))


@contextmanager
def longest_gap(host: LabHost, address: str, gaps: list[Gap]) -> Iterator[None]:
    """Ping an address from behind the bridge during the block, and append the longest time between two answers."""
    argv = host.command_outside("ping", "-n", "-D", "-i", str(1 / FINE_PINGS_PER_S), address)
    with (
        tempfile.TemporaryFile("w+") as output,
        subprocess.Popen(argv, stdout=output, start_new_session=True) as pinging,
    ):
        try:
            yield
            time.sleep(1)  # the last answers after the VM has moved
        finally:
            os.killpg(pinging.pid, signal.SIGTERM)  # also ping, which nsenter(1) waits for
        pinging.wait()
        output.seek(0)
        answers = re.findall(r"^\[([\d.]+)\].*bytes from.*icmp_seq=(\d+)", output.read(), re.MULTILINE)

    def longest_ms(step: int) -> float:
        times_s = [float(at) for at, number in answers if int(number) % step == 0]
        return 1000 * max((after - before for before, after in pairwise(times_s)), default=0.0)

    gaps.append(Gap(longest_ms(FINE_PINGS_PER_S // PINGS_PER_S), longest_ms(1)))
