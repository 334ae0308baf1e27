"""The tenant portal with 1,000 customers and 100,000 VMs: the list of one customer, and operators during an overload.

All requests use TLS and keep their connection. The VMs are copies of one, as in `large_database`.
"""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from tests.benchmarks.large_database import VM_COUNT, copy_vm_rows
from tests.benchmarks.list_requests import TOKEN
from tests.benchmarks.process_usage import CpuTimeMeter
from tests.benchmarks.result_table import format_latencies, print_row, ratio
from tests.support.node_processes import REPO, REQUEST_TIMEOUT_S, Node, create_qcow2
from tests.support.portal import PortalNode, portal_settings, unverified_tls

CUSTOMER_COUNT = 1000
VMS_EACH = VM_COUNT // CUSTOMER_COUNT
SIGNED_IN = 20  # customers who take part in the overload
PHASE_S = 10.0
# People and scripts do not send one request right after the other.
PAUSE_S = 0.02
_PROJECT = f"'customer' || ((k - 1) / {VMS_EACH})"
_OWNERS = {"project": _PROJECT, "customer": f"(SELECT customer FROM project p WHERE p.name = {_PROJECT})"}
TENANT_READS = {
    f"list of a customer's {VMS_EACH} VMs, page of 50 (goal: 20 ms)": "/v1/vms",
    "one of its VMs": "/v1/vms/crowd1",
    "its operations": "/v1/operations",
    "its quota": "/v1/quota",
}
_numbers = itertools.count()


class Client(NamedTuple):
    """One connection, and the headers that say whose it is."""

    connection: http.client.HTTPSConnection
    headers: dict[str, str]

    def time_ms(self, path: str, body: Any = None) -> float:
        """Return how long a GET takes, or with a body a POST. Raises AssertionError unless it succeeds."""
        time.sleep(PAUSE_S)
        method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
        began = time.perf_counter()
        self.connection.request(method, path, data, self.headers | {"Content-Type": "application/json"})
        answer = self.connection.getresponse()
        text = answer.read()
        assert answer.status in (200, 201), text
        return (time.perf_counter() - began) * 1000


@contextlib.contextmanager
def connect(port: int, headers: dict[str, str]) -> Iterator[Client]:
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=REQUEST_TIMEOUT_S, context=unverified_tls())
    with contextlib.closing(connection):
        connection.connect()
        yield Client(connection, headers)


def post(node: Node, path: str, **body: Any) -> Any:
    return node.call_ok("POST", path, body)


def add_customers(node: Node, numbers: range) -> None:
    for number in numbers:
        post(node, "/v1/customers", name=f"customer{number}", email=f"it@customer{number}.example")


def sign_in(node: PortalNode, number: int, **fields: str) -> str:
    """Add a user to a customer, and return the cookie of its session."""
    path, email = f"/v1/customers/customer{number}", f"ada@customer{number}.example"
    post(node, f"{path}/users", email=email, role="owner", **fields)
    secret = post(node, f"{path}/sign-in-links", user=email)["url"].rpartition("/")[2]
    answer = node.send("POST", "/v1/auth/link", {"secret": secret}, {"X-Forwarded-For": f"192.0.2.{number}"})
    assert answer.status == 200, answer.body
    return answer.headers["Set-Cookie"].partition(";")[0]


def time_tenant_reads(node: PortalNode, cookie: str) -> dict[str, float]:
    """Return the median of each of `TENANT_READS`. The requests stay within the limit of a customer."""
    page = node.send("GET", "/v1/vms?limit=200", headers={"Cookie": cookie}).json
    assert len(page["items"]) == VMS_EACH, page
    with connect(node.portal_port, {"Cookie": cookie}) as client:
        return {name: statistics.median(client.time_ms(path) for _ in range(41)) for name, path in TENANT_READS.items()}


def time_operator(node: Node) -> dict[str, list[float]]:
    """Return the durations of lists and changes. Each change ends the agent's cache, so no list comes from that."""
    durations_ms: dict[str, list[float]] = {"list of 50 VMs": [], "change": []}
    end = time.perf_counter() + PHASE_S
    with connect(node.port, {"Authorization": f"Bearer {TOKEN}"}) as client:
        while time.perf_counter() < end:
            token = {"name": f"t{next(_numbers)}", "role": "viewer"}
            durations_ms["change"].append(client.time_ms("/v1/tokens", token))
            durations_ms["list of 50 VMs"].append(client.time_ms("/v1/vms?limit=50"))
    return durations_ms


def measure_overload(node: PortalNode, cookies: list[str]) -> None:
    quiet, agent_time = time_operator(node), CpuTimeMeter([node.pid("agent")])
    command = [sys.executable, "-m", "tests.benchmarks.portal_load", str(node.portal_port), str(PHASE_S), *cookies]
    with subprocess.Popen(command, cwd=REPO, stdout=subprocess.PIPE, text=True) as load:
        assert load.stdout is not None
        assert load.stdout.readline() == "overloaded\n"
        agent_time.begin()
        overloaded = time_operator(node)
        agent_time.end()
        rates = json.load(load.stdout)
    for name, durations_ms in overloaded.items():
        factor = ratio(statistics.median(durations_ms), statistics.median(quiet[name]))
        print_row(
            f"portal overloaded: an operator's {name} (goal: 2x)",
            format_latencies(durations_ms),
            f"portal idle: {format_latencies(quiet[name])} ({factor})",
        )
    for name, (answered, refused) in rates.items():
        print_row(f"portal overloaded: {name} answered", f"{answered:,.0f} /s", f"refused: {refused:,.0f} /s")
    print_row("portal overloaded: processor time of the agent", f"{agent_time.ms[0] / PHASE_S / 10:,.0f} % of a core")


@contextlib.contextmanager
def run_node(root: Path, settings: dict[str, str]) -> Iterator[PortalNode]:
    with PortalNode(root, **settings) as node:
        yield node.ready()


def measure(root: Path) -> None:
    """Measure one customer alone, then among all others, and then the overload."""
    root.mkdir()
    settings = portal_settings() | {"GIRGINOSVM_BIND": "127.0.0.1", "GIRGINOSVM_TOKEN": TOKEN}
    with run_node(root, settings) as node:
        node.upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
        post(node, "/v1/vms", name="m0", image="tiny", memory_mb=64, start=False)
        node.wait_for("/v1/operations", lambda answer: all(each["state"] == "done" for each in answer["items"]))
        add_customers(node, range(1))
        node.call("PATCH", "/v1/portal", {"trusted_proxies": ["127.0.0.1"]})  # so that clients can name addresses
    copy_vm_rows(node, 1, VMS_EACH, **_OWNERS)
    with run_node(root, settings) as node:
        node.start_portal()
        cookie = sign_in(node, 0)
        alone_ms = time_tenant_reads(node, cookie)
        add_customers(node, range(1, CUSTOMER_COUNT))
    copy_vm_rows(node, VMS_EACH + 1, VM_COUNT, **_OWNERS)
    with run_node(root, settings) as node:
        node.start_process()
        for name, median_ms in time_tenant_reads(node, cookie).items():
            print_row(
                f"portal: {name}",
                f"{median_ms:,.1f} ms",
                f"without the other {CUSTOMER_COUNT - 1} customers: {alone_ms[name]:,.1f} ms "
                f"({ratio(median_ms, alone_ms[name])})",
            )
        measure_overload(node, [cookie, *(sign_in(node, number) for number in range(1, SIGNED_IN))])
