"""Nodes with a shared pool, and a protected VM on it, for tests, the demo and the benchmarks."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.support.lab.cluster import LabCluster
from tests.support.lab.counting_vm import ADDRESS, COUNTING_SCRIPT, shown_counts
from tests.support.lab.guest_image import build_cached
from tests.support.lab.kernel_cluster import GUEST, build_guest
from tests.support.lab.namespaces import LabError, wait_until
from tests.support.node_processes import LocalApi
from tests.support.vm_pair import request_until_accepted, wait_for_end

_TIMEOUT_S = 120


class SharedPoolCluster(LabCluster):
    """``pool`` is the name of the shared pool. ``failed`` names the host that requests have to avoid."""

    pool: str
    failed = ""

    def counter_image(self) -> Path:
        """The guest of one sector."""
        return build_cached("counter.qcow2", (GUEST,), build_guest)

    def join_all(self) -> None:
        """Make one cluster of all nodes, and wait until they are ready."""
        for name in self.other_nodes("h1"):
            self.join(name)
        if len(self.nodes) == 3:
            self.wait_for_voters(3)
        ready = ["ready"] * len(self.nodes)
        self.wait_for("/v1/nodes", lambda reply: [node["state"] for node in reply["items"]] == ready)

    @property
    def api(self) -> LocalApi:
        """The API of a node that works."""
        return LocalApi(self.hosts[self.other_nodes(self.failed)[0]].root)

    def run(self, path: str, **body: Any) -> Any:
        """Send a request, wait until its operation is done, and return the answer."""
        answer = request_until_accepted(self.api, path, **body)
        if (operation := wait_for_end(self.api, answer))["state"] != "done":
            raise LabError(f"{path}: {operation['problem']}")
        return answer

    def wait_for(self, path: str, condition: Callable[[Any], object]) -> Any:
        """Repeat a GET request until ``condition`` accepts its answer, and return that."""
        try:
            return self.api.wait_for(path, condition)
        except AssertionError:
            raise LabError(f"waited for {path}; last answer: {self.api.call('GET', path)}") from None


class SharedVm:
    """Creates a protected VM, whose guest counts on its disk. Without ``linux`` the guest is one boot sector."""

    def __init__(
        self,
        cluster: SharedPoolCluster,
        *,
        linux: bool = False,
        name: str = "counter",
        address: str = ADDRESS,
        node: str = "h1",
    ) -> None:
        self.cluster = cluster
        if not linux:
            cluster.nodes[node]("image", "upload", name, "--file", str(cluster.counter_image()))
        guest = {"image": "tiny" if linux else name, "memory_mb": 128, "user_data": COUNTING_SCRIPT}
        place = {"node": node, "pool": cluster.pool, "network": "lab", "address": address}
        self.id = cluster.run("/v1/vms", name=name, **guest, **place)["vm"]
        self.wait_for_write(node)
        cluster.run(f"/v1/vms/{self.id}/replicas")
        cluster.api.call("POST", "/v1/ha/arm", {})
        self.wait_until_protected()

    def wait_until_protected(self) -> tuple[str, str]:
        """Wait until the standby node would take the VM over. Returns the VM's node and the standby node."""

        def is_protected(reply: Any) -> bool:
            return reply["state"] == "protected"

        facts = self.cluster.wait_for(f"/v1/vms/{self.id}/ha/explanation", is_protected)["facts"]
        return facts["node"], facts["standby"]

    def forget_failover(self) -> None:
        """End the hold after several failovers, and the longer wait that the cluster learns from a gap."""
        self.cluster.api.call("POST", f"/v1/vms/{self.id}/ha/unflap", {})
        self.wait_until_protected()
        self.cluster.api.call("POST", "/v1/ha/arm", {})

    def wait_for_failover(self, node: str) -> Any:
        """Wait until the VM has left this node, runs and has its network. Returns the decision."""

        def is_complete(reply: Any) -> bool:
            return any(row["node"] == node and row["running_at"] and row["network_open_at"] for row in reply["items"])

        return self.cluster.wait_for("/v1/ha/history?limit=1", is_complete)["items"][0]

    def counts(self, node: str) -> list[int]:
        """The values that the guest has written, and then shown on its serial port, since it came to a node."""
        log = self._serial_log(node)
        return shown_counts(log.read_text(errors="replace")) if log.exists() else []

    @contextlib.contextmanager
    def follow_counts(self, node: str) -> Iterator[Callable[[], list[int]]]:
        """Yield ``counts`` for the present guest of a node, which also works after the node has put its log away."""
        with self._serial_log(node).open(errors="replace") as log:

            def counts() -> list[int]:
                log.seek(0)
                return shown_counts(log.read())

            yield counts

    def wait_for_write(self, node: str) -> list[int]:
        """Wait until the guest writes on this node. Returns all its values there."""
        before = len(self.counts(node))
        wait_until(lambda: len(self.counts(node)) > before + 1, _TIMEOUT_S, f"a write on {node}")
        return self.counts(node)

    def wait_until_refused(self, node: str) -> None:
        """Wait until the storage has refused the old guest on this node, also after a `virsh resume`."""
        host = self.cluster.hosts[node]

        def is_refused() -> bool:
            return "I/O error" in host.run("virsh", "domstate", "--reason", self.id).stdout

        wait_until(is_refused, _TIMEOUT_S, "the error of the old guest")
        host.run("virsh", "resume", self.id)
        wait_until(is_refused, _TIMEOUT_S, "its next error")

    def _serial_log(self, node: str) -> Path:
        return self.cluster.hosts[node].root / f"var/lib/girginosvm/serial/{self.id}.log"
