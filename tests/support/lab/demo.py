"""Runs ``make demo`` and its commands: virtual hosts in one cluster, with a VM on each.

Everything is in one directory and in namespaces, which ``make demo-down`` deletes. The panels are on 127.0.0.1 of this
machine: h1 on port 1996, h2 on 2996, h3 on 3996, the center on 1997, its tenant portal on 1998.
"""

from __future__ import annotations

import os
import shutil
import signal
import socket
import sys
import time
from pathlib import Path

import msgspec

from tests.support.lab import guest_image
from tests.support.lab.cluster import LabCluster
from tests.support.lab.demo_output import (
    find_separated_nodes,
    print_progress,
    print_rejoin_help,
    print_status,
    print_summary,
)
from tests.support.lab.demo_portal import PORTAL_PORT, set_up_portal
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import LabError, Namespaces, wait_until

STATE = Path("/var/tmp/girginosvm-demo")
LOCALHOST = "127.0.0.1"
CENTER_PORT = 1997
COMPLETE_FILE = "finished"  # a DemoInfo, written when the demo is complete
LOCK_NAME = "\0girginosvm-demo"  # an abstract socket (unix(7)): the kernel releases it when its owner ends


class DemoInfo(msgspec.Struct, frozen=True, rename={"vm_addresses": "machines"}):
    """A complete demo: the checkout that started it, the number of hosts, the host of the center, and VMs by host."""

    checkout: str
    hosts: int
    center: str
    vm_addresses: dict[str, str]


def panel_ports(host_count: int) -> dict[str, int]:
    """The port on this machine for the panel of each host."""
    return {f"h{number}": number * 1000 + 996 for number in range(1, host_count + 1)}


def start_demo(host_count: int) -> int:
    """Start the demo, or show the running one. If the start fails, everything is deleted again."""
    started_at = time.monotonic()
    running = find_running_demo()
    if running is None:
        delete_demo()  # what a crash may have left
        cluster = LabCluster(host_count, STATE, keep=True)
        ports = [*panel_ports(host_count).values(), *([CENTER_PORT] if host_count > 1 else []), PORTAL_PORT]
        listeners = {port: listen(port) for port in ports}
        try:
            info = create_demo(cluster, listeners)
            (STATE / COMPLETE_FILE).write_bytes(msgspec.json.encode(info))
        except BaseException:
            abort(cluster)
            raise
    else:
        cluster, info = running
        if info.checkout != str(CHECKOUT):
            raise LabError(f"a demo started from {info.checkout} runs; make demo-down ends it, from either checkout")
        if info.hosts != host_count:
            raise LabError(f"the demo that runs has {info.hosts} hosts, not {host_count}; make demo-down ends it")
        restart_stopped_nodes(cluster)
    check_guests(cluster, info)
    print_summary(cluster, panel_ports(info.hosts), info.center, info.vm_addresses, time.monotonic() - started_at)
    return 0


def find_running_demo() -> tuple[LabCluster, DemoInfo] | None:
    """The running demo, None if there is none or it is incomplete."""
    try:
        info = msgspec.json.decode((STATE / COMPLETE_FILE).read_bytes(), type=DemoInfo)
    except OSError, msgspec.MsgspecError:
        return None
    cluster = LabCluster(info.hosts, STATE, keep=True)
    return (cluster, info) if cluster.attach() else None


def require_demo_cluster() -> tuple[LabCluster, DemoInfo]:
    """The running demo. LabError if there is none, or if it has only one host."""
    running = find_running_demo()
    if running is None:
        raise LabError("no demo runs; make demo brings it up")
    if running[1].hosts == 1:
        raise LabError("this demo has one host, so no other node could lead; make demo-down, then make demo")
    return running


def create_demo(cluster: LabCluster, listeners: dict[int, socket.socket]) -> DemoInfo:
    """Start the hosts, girginosvm and the VMs. ``listeners`` are sockets on this machine, by port."""
    count = len(cluster.nodes)
    print_progress("building the tiny guest (cached)")
    tiny_image = guest_image.tiny_image()
    print_progress(f"starting {count} host{'s' if count > 1 else ''} in namespaces, each with its own libvirtd")
    cluster.start()
    print_progress("starting girginosvm on each; pulling the image from a signed mirror; adding a bridge network")
    cluster.start_nodes(tiny_image)
    for name, port in panel_ports(count).items():
        forward_port(cluster, name, listeners[port], 1996)
    print_progress("creating a VM on each host, and waiting until it answers over the network")
    vm_addresses = cluster.create_vms("hello-" if count > 1 else "hello", named=count > 1)
    center = form_cluster(cluster, listeners[CENTER_PORT]) if count > 1 else ""
    print_progress("enabling the tenant portal; the first VM gets a customer")
    if not center:  # only centers serve the portal
        cluster.nodes["h1"]("center", "promote", "--public-url", f"https://{LOCALHOST}:{panel_ports(1)['h1']}")
    set_up_portal(cluster, center or "h1", "hello-h1" if count > 1 else "hello")
    forward_port(cluster, center or "h1", listeners[PORTAL_PORT], PORTAL_PORT)
    write_host_commands(cluster)
    return DemoInfo(str(CHECKOUT), count, center, vm_addresses)


def form_cluster(cluster: LabCluster, center_listener: socket.socket) -> str:
    """Join all hosts to one cluster, and make one that does not lead the center. Returns its name."""
    pids_before = cluster.qemu_pids()
    for name in cluster.other_nodes("h1"):
        print_progress(f"{name} joins h1's cluster with its running VM")
        cluster.join(name)
    for name in cluster.nodes:
        wait_until(lambda name=name: shows_everything(cluster, name), 90, f"every node and VM to be shown by {name}")
    cluster.wait_for_voters(len(cluster.nodes))  # with 3 or 5 voters, any leader can be lost
    if cluster.qemu_pids() != pids_before:
        raise LabError(f"a VM was restarted: its QEMU process was one of {pids_before}, now of {cluster.qemu_pids()}")
    center = cluster.other_nodes(cluster.wait_for_leader())[0]
    print_progress(f"{center} becomes the center")
    cluster.nodes[center]("center", "promote", "--public-url", f"https://{LOCALHOST}:{CENTER_PORT}")
    forward_port(cluster, center, center_listener, CENTER_PORT)
    return center


def shows_everything(cluster: LabCluster, name: str) -> bool:
    """True if this node lists all nodes, and all VMs as running."""
    node, count = cluster.nodes[name], len(cluster.nodes)
    return len(node("node", "list")) == count and [row["state"] for row in node("vm", "list")] == ["running"] * count


def write_host_commands(cluster: LabCluster) -> None:
    """Create a program named after each host, which runs girginosvm commands there as root."""
    folder = STATE / "bin"
    folder.mkdir()
    for name, host in cluster.hosts.items():
        command = f"PYTHONPATH={CHECKOUT} GIRGINOSVM_ROOT={host.root} {sys.executable} -m girginosvm"
        (folder / name).write_text(f'#!/bin/sh\nexec env {command} "$@"\n')
        (folder / name).chmod(0o755)


def check_guests(cluster: LabCluster, info: DemoInfo) -> None:
    """Wait until all guests answer a ping, and fetch a page from the first."""
    host = next(iter(cluster.hosts.values()))
    for address in info.vm_addresses.values():
        wait_until(lambda address=address: host.answers_ping(address), 180, f"the guest at {address}")
    page = host.fetch_page(next(iter(info.vm_addresses.values())))
    print_progress(
        f"every guest answered from another network namespace across the bridge; the first one's page: {page!r}"
    )


def kill_leader() -> int:
    """Kill all girginosvm processes on the leader's host, wait for the next leader, and show the status."""
    cluster, info = require_demo_cluster()
    survivor, separated = wait_for_agreement(cluster)
    if survivor:
        raise LabError(f"{survivor} was recovered without {', '.join(separated)}; make demo-back says how to continue")
    running = running_nodes(cluster)
    leader = cluster.wait_for_leader(*running)
    others = [name for name in running if name != leader]
    if 2 * len(others) <= info.hosts:
        raise LabError(
            "one host is down already, and without another one the cluster has no quorum; run make demo-back first"
        )
    voters = cluster.membership(leader)["voters"]
    if voters < info.hosts:
        raise LabError(f"{voters} of {info.hosts} nodes vote, so no other node could lead instead of {leader}")
    pids_before = cluster.qemu_pids()
    processes = ", ".join(
        f"{arguments[3] if '--dev' not in arguments else 'supervisor'} {pid}"
        for pid, arguments in girginosvm_processes(cluster, leader)
    )
    print_progress(f"{leader} leads. SIGKILL to its girginosvm processes: {processes}")
    killed_at = time.monotonic()
    cluster.nodes[leader].kill_all()
    new_leader = cluster.wait_for_leader(*others, other_than=leader)
    print_progress(f"{new_leader} leads, {time.monotonic() - killed_at:.1f} s later")
    unchanged = cluster.qemu_pids() == pids_before
    print_progress("every VM runs in the same QEMU process as before" if unchanged else "A VM WAS RESTARTED")
    print_status(cluster, panel_ports(info.hosts), info.center, info.vm_addresses)
    return 0


def girginosvm_processes(cluster: LabCluster, name: str) -> list[tuple[int, list[str]]]:
    """The girginosvm processes on a host: pid and arguments."""
    return sorted(
        (pid, arguments)
        for pid, arguments in cluster.hosts[name].command_lines().items()
        if arguments[1:3] == ["-m", "girginosvm"]
    )


def running_nodes(cluster: LabCluster) -> list[str]:
    """The hosts on which girginosvm runs."""
    return [name for name in cluster.nodes if girginosvm_processes(cluster, name)]


def restart_stopped_nodes(cluster: LabCluster) -> list[str]:
    """Start girginosvm on the hosts on which it was killed, and return them."""
    running = running_nodes(cluster)
    stopped = [name for name in cluster.nodes if name not in running]
    for name in stopped:
        print_progress(f"starting girginosvm on {name} again")
        cluster.nodes[name].start()
    return stopped


def restart_demo() -> int:
    """Start girginosvm again where it was killed, and show the status."""
    cluster, info = require_demo_cluster()
    if not restart_stopped_nodes(cluster):
        print_progress("girginosvm runs on every host already")
    survivor, separated = wait_for_agreement(cluster)
    print_status(cluster, panel_ports(info.hosts), info.center, info.vm_addresses)
    if survivor:
        print_rejoin_help(cluster, survivor, separated)
    return 0


def wait_for_agreement(cluster: LabCluster) -> tuple[str, list[str]]:
    """Wait until all running hosts report one leader, or a recovery without some of them.

    Returns the result of ``find_separated_nodes``.
    """

    def check() -> tuple[str, list[str]] | None:
        reports = {name: cluster.membership(name) for name in running_nodes(cluster)}
        leaders = {report["leader"] for report in reports.values()}
        separation = find_separated_nodes(reports)
        return separation if separation[0] or (len(leaders) == 1 and "" not in leaders) else None

    return wait_until(check, 90, "one leader of all hosts")


def show_demo() -> int:
    """Show the status of all hosts."""
    cluster, info = require_demo_cluster()
    print_status(cluster, panel_ports(info.hosts), info.center, info.vm_addresses)
    return 0


def listen(port: int) -> socket.socket:
    """Listen for panel connections on this machine. Called before anything is started, since the port may be in use."""
    try:
        return socket.create_server((LOCALHOST, port))
    except OSError as error:
        raise LabError(
            f"cannot listen on {LOCALHOST}:{port}: {os.strerror(error.errno or 0)}; "
            f"end what listens there (ss -ltnp 'sport = :{port}' names it) and try again"
        ) from error


def forward_port(cluster: LabCluster, name: str, listener: socket.socket, port: int) -> None:
    """Forward connections from ``listener`` to ``port`` inside the host, until the host ends."""
    program = str(Path(__file__).with_name("port_forward.py"))
    argv = (sys.executable, program, str(listener.fileno()), "127.0.0.1", str(port))
    cluster.hosts[name].spawn(*argv, log="forward.log", pass_fds=(listener.fileno(),))
    listener.close()


def abort(cluster: LabCluster) -> None:
    """Delete a demo that failed or was interrupted, except its logs. A second Ctrl-C does not interrupt this."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    log_folder = CHECKOUT / ".cache/demo-logs"
    shutil.rmtree(log_folder, ignore_errors=True)
    for name, host in cluster.hosts.items():
        log = host.state / "agent.log"
        if log.exists():
            log_folder.mkdir(parents=True, exist_ok=True)
            shutil.copy(log, log_folder / f"{name}.log")
    cluster.stop()
    print_progress(f"ended; the logs of girginosvm are kept in {log_folder}" if log_folder.exists() else "ended")


def delete_demo() -> None:
    """Kill everything that runs below the state directory, also of an incomplete or older demo, and delete it."""
    for pid_file in (STATE / "init.pid", *STATE.glob("*/init.pid")):
        namespaces = Namespaces(pid_file.parent, keep=True)
        if namespaces.attach():
            namespaces.kill()
    shutil.rmtree(STATE, ignore_errors=True)


def stop_demo() -> int:
    """End the demo, if there is one, and delete its directory."""
    existed = STATE.exists()
    delete_demo()
    if STATE.exists():
        print(f"demo: {STATE} could not be deleted", file=sys.stderr)
        return 1
    print_progress(f"ended; {STATE} is deleted" if existed else "there was none")
    return 0


def acquire_lock() -> socket.socket:
    """Make sure that only one command changes the demo at a time. LabError if another one is running."""
    lock = socket.socket(socket.AF_UNIX)
    try:
        lock.bind(LOCK_NAME)
    except OSError as error:
        lock.close()
        raise LabError("another make demo or make demo-down is at work; try again when it has ended") from error
    return lock


def main(arguments: list[str]) -> int:
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)  # ends as Ctrl-C does
    host_count = arguments[1] if len(arguments) > 1 else "3"
    if host_count not in ("1", "3", "5"):
        print(f"demo: HOSTS={host_count}: 1, 3 or 5", file=sys.stderr)
        return 2
    commands = {
        "up": lambda: start_demo(int(host_count)),
        "down": stop_demo,
        "kill-leader": kill_leader,
        "back": restart_demo,
        "look": show_demo,
    }
    try:
        with acquire_lock():
            return commands[arguments[0]]()
    except LabError as error:
        print(f"demo: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("demo: interrupted; make demo-down deletes what may be left", file=sys.stderr)
        return 130


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
