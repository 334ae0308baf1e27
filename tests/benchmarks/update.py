"""An update of three nodes with a running guest, beside the same upgrade by hand; a failed update; a lost node's alert.

The hosts have systemd and real RPMs, whose program is this checkout. It runs in the target system.
"""

from __future__ import annotations

import subprocess
import tempfile
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import NamedTuple

from tests.benchmarks.result_table import print_row
from tests.support.lab import guest_image
from tests.support.lab.namespaces import wait_until
from tests.support.lab.update_cluster import PINGS_PER_S, UpdateCluster, Writers, api
from tests.support.lab.update_lab import BROKEN, DATA, NEW, OLD, RealPublisher, bundle_path

CHECKOUT = Path(__file__).parents[2]


class Cost(NamedTuple):
    """What clients notice of an update."""

    duration_s: float
    pause_s: float
    lost_pings: int


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def cost_of(cluster: UpdateCluster, guest: str, action: Callable[[], object], release: str) -> Cost:
    """Measure an action, after which all hosts have to run this release."""
    with cluster.pinging(guest) as lost, Writers(cluster.hosts, interval_s=0.1) as writers:
        began_s = time.monotonic()
        action()
        duration_s = time.monotonic() - began_s
    assert {host.intact_release() for host in cluster.hosts} == {release}
    return Cost(duration_s, writers.longest_pause_s(), len(lost))


def _upgrade_by_hand(cluster: UpdateCluster) -> None:
    """As docs/operate/upgrade.md says: no backup, no trial, and no time in which a node has to stay healthy."""
    for host in cluster.hosts:
        options = ("--bundle", bundle_path(NEW), "--skip-host-test")
        host.run("bash", f"{DATA}/installer/install.sh", *options, timeout=600)
        api(host).call("GET", "/v1/nodes?fresh=1")


def _time_until_alert_s(cluster: UpdateCluster) -> float:
    """The leader is lost, so another node has to notice it and send the alert."""
    bodies: list[bytes] = []

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    options = ("--kind", "webhook", "--endpoint", cluster.serve(Webhook), "--insecure")
    cluster.center.girginosvm("alert", "channel", "add", "hook", *options)
    leader = cluster.leader()
    began_s = time.monotonic()
    leader.power_off()
    wait_until(lambda: any(b'"node-unreachable"' in body for body in bodies), 600, "the alert")
    return time.monotonic() - began_s


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="girginosvm-bench-", dir="/var/tmp") as folder:
        publisher = RealPublisher(Path(folder))
        with UpdateCluster(publisher, stable_s=None) as cluster:
            cluster.start()
            guest = cluster.start_guest(guest_image.tiny_image())
            apply = ("apply", "--backup", "--file")
            failed = cost_of(cluster, guest, lambda: cluster.update(*apply, bundle_path(BROKEN), code=9), OLD)
            cluster.update("rollback")
            update = cost_of(cluster, guest, lambda: cluster.update(*apply, bundle_path(NEW)), NEW)
            rollback = cost_of(cluster, guest, lambda: cluster.update("rollback"), OLD)
            by_hand = cost_of(cluster, guest, lambda: _upgrade_by_hand(cluster), NEW)
            alert_s = _time_until_alert_s(cluster)
    print_row(
        "update of three nodes, with backup and 30 s of watch for each",
        f"{update.duration_s:.0f} s",
        f"goal: 240 s; by hand with the installer, without both: {by_hand.duration_s:.0f} s",
    )
    print_row("  longest pause of changes", f"{update.pause_s:.2f} s", f"goal: 1 s; by hand: {by_hand.pause_s:.2f} s")
    print_row(
        f"  lost pings of a guest, {PINGS_PER_S} each second",
        str(update.lost_pings),
        f"goal: 0; by hand: {by_hand.lost_pings}",
    )
    for label, cost, goal in (
        ("rollback of three nodes", rollback, ""),
        ("failed update undone", failed, "goal: 240 s; "),
    ):
        print_row(label, f"{cost.duration_s:.0f} s", f"{goal}pause {cost.pause_s:.2f} s, {cost.lost_pings} pings lost")
    print_row("from the leader's power failure to the alert at a webhook", f"{alert_s:.0f} s", "goal: 90 s")


if __name__ == "__main__":
    main()
