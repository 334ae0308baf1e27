"""The output of the demo: addresses, commands to try, and the status of all hosts."""

from __future__ import annotations

import os
import re
import ssl
import urllib.error
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.support.lab.cluster import LabCluster
from tests.support.lab.demo_portal import describe_portal
from tests.support.lab.lab_host import LabHost
from tests.support.lab.namespaces import start_ticks

# Part of DECLARED_LOST_NOTICE and SPLIT_CLUSTER_NOTICE in daemon/cluster/service.py.
RECOVERY_NOTICE = "recovered without this node"


def print_progress(text: str) -> None:
    print(f"demo: {text}", flush=True)


def print_summary(
    cluster: LabCluster, ports: dict[str, int], center: str, vm_addresses: dict[str, str], seconds: float
) -> None:
    """Print where the panels are, how to sign in, and what to try. The dictionaries are by host."""
    several = len(ports) > 1
    panels = ", ".join(f"https://127.0.0.1:{port}{f' ({name})' if several else ''}" for name, port in ports.items())
    vm_names = {name: f"hello-{name}" if several else "hello" for name in ports}
    lines = [f"panels    {panels}" if several else f"panel     {panels}"]
    if center:
        lines.insert(0, f"center    https://127.0.0.1:1997 (the cluster's panel, served by {center})")
    lines += [
        f"sign in   {sign_in_hint(cluster.hosts['h1'])}",
        *describe_portal(cluster),
        f"VMs       {', '.join(f'{vm_names[name]} at {address}' for name, address in vm_addresses.items())}",
        f"ready     after {seconds:.0f} s; the browser warns of the certificate: the cluster is its own CA",
        "",
        "try, as root (h1 is girginosvm on host h1):",
        f"  export PATH={cluster.state}/bin:$PATH",
        *_example_commands(several),
        "",
        *(_demo_commands() if several else ()),
        "make demo-down        # end the demo and delete everything",
    ]
    _print_block(lines)


def _print_block(lines: list[str]) -> None:
    print("\n" + "\n".join(f"  {line}".rstrip() for line in lines) + "\n")


def _example_commands(several: bool) -> list[str]:
    if several:
        return ["  h1 node list", "  h2 vm list", "  h3 quorum"]
    create = "  h1 vm create --name second --image tiny --network lab --memory 256"
    return ["  h1 vm list", create, "  h1 vm stop hello"]


def _demo_commands() -> list[str]:
    return [
        "status, and what happens without the leader",
        "  make demo-look      # girginosvm, panel and VM of each host",
        "  make demo-kill      # kill girginosvm on the leading host; shows the new leader",
        "  make demo-back      # start it again",
        "",
    ]


def print_status(cluster: LabCluster, ports: dict[str, int], center: str, vm_addresses: dict[str, str]) -> None:
    """Print a line for each host: role, status of the panel, and its VM with the age of the QEMU process."""
    reports = {name: cluster.membership(name) for name in ports}
    leader = next((report["leader"] for report in reports.values() if report["quorum"] and report["leader"]), "")
    any_host = next(iter(cluster.hosts.values()))
    rows = [("HOST", "GIRGINOSVM", "PANEL", "VM", "QEMU", "ANSWERS")]
    for name, port in ports.items():
        pids = cluster.hosts[name].qemu_pids()
        rows.append(
            (
                name + (", center" if name == center else ""),
                "down" if not reports[name]["cluster"] else "leads" if name == leader else "follows",
                panel_status(port),
                vm_addresses[name],
                ", ".join(f"pid {pid} for {process_age(pid)}" for pid in pids) or "none",
                "yes" if any_host.answers_ping(vm_addresses[name]) else "no",
            )
        )
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    print()
    for row in rows:
        print("  " + "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())
    print()


def find_separated_nodes(reports: Mapping[str, Any]) -> tuple[str, list[str]]:
    """After `cluster recover`: the host that continues alone, and the hosts that it left out.

    ``reports`` has what each host reports of its cluster. The result is ("", []) if there was no recovery, or if not
    all hosts have noticed it yet.
    """
    separated = sorted(
        name
        for name, report in reports.items()
        if any(RECOVERY_NOTICE in problem for problem in report.get("problems", ()))
    )
    survivors = [name for name, report in reports.items() if name not in separated and report["leader"] == name]
    is_complete = separated and len(survivors) == 1 and len(separated) == len(reports) - 1
    return (survivors[0], separated) if is_complete else ("", [])


def print_rejoin_help(cluster: LabCluster, survivor: str, separated: list[str]) -> None:
    """Print how the hosts that a recovery left out can join again."""
    center = f"https://{cluster.membership(survivor)['members'][0]['api']}"
    they, them = ("They are", "each of them") if len(separated) > 1 else ("It is", "it")
    lines = [
        f"{survivor} was recovered without {' and '.join(separated)}, and is now a cluster of its own.",
        f"{they} no longer a member of it. All VMs keep running.",
        "",
        f"to bring {them} back, with its running VM:",
    ]
    for name in separated:
        lines += [
            f"  {survivor} membership token create",
            f"  {name} membership join --center {center} --confirm --token-file - <<< ops-...",
        ]
    lines.append("or, to start over: make demo-down, then make demo")
    _print_block(lines)


def process_age(pid: int) -> str:
    """How long a process has been running. Its start time is in ticks since the boot of this machine (proc(5))."""
    uptime_s = float(Path("/proc/uptime").read_text().split()[0])
    seconds = int(uptime_s - int(start_ticks(pid) or 0) / os.sysconf("SC_CLK_TCK"))
    return f"{seconds // 60} min {seconds % 60} s" if seconds >= 60 else f"{seconds} s"


def panel_status(port: int) -> str:
    """The HTTP status of the panel on this port. The certificate, signed by the cluster's own CA, is not checked."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        with urllib.request.urlopen(f"https://127.0.0.1:{port}/", timeout=5, context=context) as response:
            return f":{port} {response.status}"
    except OSError, urllib.error.URLError:
        return f":{port} down"


def sign_in_hint(host: LabHost) -> str:
    """How the first administrator signs in. The agent stores the one-time password in a file for root."""
    log = host.state / "agent.log"
    file = host.root / "var/lib/girginosvm/pki/first-password"
    log_match = re.search(rb'first-administrator.*?email[^a-z]+([^\s",]+)', log.read_bytes())
    email = log_match[1].decode() if log_match else "the first administrator"
    if not file.exists():
        return f"{email}, with the password chosen at the first sign-in"
    return f"{email} with the one-time password {file.read_text().strip()}"
