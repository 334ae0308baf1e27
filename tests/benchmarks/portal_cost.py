"""An operator's changes while tenants send the most expensive valid requests that their limits allow.

Each kind of request has a phase and customers of its own, since cheap ones would use up the limits of the others. The
portal is idle before the first phase and after the last one.
"""

from __future__ import annotations

import itertools
import json
import os
import subprocess
import sys
import time
from pathlib import Path

from tests.benchmarks.list_requests import TOKEN
from tests.benchmarks.portal import connect, post, sign_in
from tests.benchmarks.portal_cost_load import KINDS, PAGE_ROWS, PASSWORD
from tests.benchmarks.result_table import format_latencies, print_row, ratio
from tests.support.node_processes import REPO, create_qcow2
from tests.support.portal import PortalNode, run_portal

CUSTOMERS_PER_KIND = 4
PHASE_S = float(os.environ.get("PHASE_S", "20"))
_numbers = itertools.count()


def p99(durations_ms: list[float]) -> float:
    return sorted(durations_ms)[int(len(durations_ms) * 0.99)]


def time_changes(node: PortalNode) -> list[float]:
    durations_ms, end = [], time.perf_counter() + PHASE_S
    with connect(node.port, {"Authorization": f"Bearer {TOKEN}"}) as operator:
        while time.perf_counter() < end:
            durations_ms.append(operator.time_ms("/v1/tokens", {"name": f"t{next(_numbers)}", "role": "viewer"}))
    return durations_ms


def add_customer(node: PortalNode, number: int) -> str:
    """Add a customer with self-service and a running VM, and return the cookie of a user who has a password."""
    name = f"customer{number}"
    post(node, "/v1/customers", name=name, email=f"it@{name}.example", self_service=True)
    post(node, "/v1/vms", name="web", project=name, image="tiny", plan="small")
    return sign_in(node, number, password=PASSWORD)


def time_under_load(node: PortalNode, kind: str, cookies: list[str]) -> tuple[list[float], int]:
    """Return the durations of the operator's changes, and the number of requests that the tenants got through."""
    command = [sys.executable, "-m", "tests.benchmarks.portal_cost_load", str(node.portal_port), kind, str(PHASE_S)]
    with subprocess.Popen([*command, *cookies], cwd=REPO, stdout=subprocess.PIPE, text=True) as load:
        assert load.stdout is not None
        assert load.stdout.readline() == "ready\n"
        return time_changes(node), json.load(load.stdout)


def measure(root: Path) -> None:
    """Print a row for each kind of request, and one for the worst of them."""
    root.mkdir()
    with run_portal(root, GIRGINOSVM_BIND="127.0.0.1", GIRGINOSVM_TOKEN=TOKEN) as node:
        node.upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
        post(node, "/v1/plans", name="small", vcpu=1, memory_mb=64, disk_gb=1)
        post(node, "/v1/offers", plans=["small"], images=["tiny"], networks=["default"])
        node.call("PATCH", "/v1/portal", {"trusted_proxies": ["127.0.0.1"]})
        numbers = itertools.count()
        cookies = {kind: [add_customer(node, next(numbers)) for _ in range(CUSTOMERS_PER_KIND)] for kind in KINDS}
        for number in range(next(numbers))[-CUSTOMERS_PER_KIND:]:  # those of the long lists
            for port in range(1, PAGE_ROWS + 1):
                post(node, f"/v1/vms/customer{number}%2Fweb/firewall", rules=[{"protocol": "tcp", "ports": str(port)}])
        node.wait_for("/v1/operations?filter=state=running", lambda answer: not answer["items"])
        idle = time_changes(node)
        loaded = {kind: time_under_load(node, kind, cookies[kind]) for kind in KINDS}
        idle += time_changes(node)
    for kind, (durations_ms, count) in loaded.items():
        print_row(
            f"an operator's change, tenants send {kind}",
            format_latencies(durations_ms),
            f"longest {max(durations_ms):.0f} ms; {count:,} requests of tenants in {PHASE_S:g} s",
        )
    worst_ms = max(p99(durations_ms) for durations_ms, _ in loaded.values())
    print_row(
        "an operator's change, costliest requests of tenants (goal: p99 2x)",
        f"p99 {worst_ms:.1f} ms",
        f"portal idle: {format_latencies(idle)} ({ratio(worst_ms, p99(idle))})",
    )
