"""Three nodes with a pool on real Ceph, and a protected VM on it, for tests, the demo and the benchmark."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.support.lab.ceph import Ceph
from tests.support.lab.cluster import LabCluster
from tests.support.lab.counting_vm import ADDRESS, COUNTING_SCRIPT, shown_counts
from tests.support.lab.guest_image import build_cached, tiny_image
from tests.support.lab.kernel_cluster import GUEST, build_guest
from tests.support.lab.namespaces import LabError, wait_until
from tests.support.node_processes import LocalApi
from tests.support.vm_pair import request_until_accepted, wait_for_end

_TIMEOUT_S = 120


class CephCluster(LabCluster):
    """The voters h1 to h3 with the pool ``ceph``. ``failed`` names the host that requests have to avoid."""

    def __init__(self, **ceph_options: Any) -> None:
        super().__init__()
        self.failed = ""
        self._ceph_options = ceph_options
        self._servers = contextlib.ExitStack()

    def start(self) -> None:
        super().start()
        self.ceph = self._servers.enter_context(Ceph(self.switch, **self._ceph_options))
        self.start_nodes(tiny_image())
        for name in self.other_nodes("h1"):
            self.join(name)
        self.wait_for_voters(3)
        self.wait_for("/v1/nodes", lambda reply: [node["state"] for node in reply["items"]] == ["ready"] * 3)
        self.nodes["h1"]("storage", "pool", "create", "ceph", *self.ceph.options())

    def stop(self) -> None:
        self._servers.close()
        super().stop()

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


class CephVm:
    """Creates a protected VM on h1, whose guest counts on its disk. Without ``linux`` the guest is one boot sector."""

    def __init__(
        self, cluster: CephCluster, *, linux: bool = False, name: str = "counter", address: str = ADDRESS
    ) -> None:
        self.cluster = cluster
        if not linux:
            image = build_cached("counter.qcow2", (GUEST,), build_guest)
            cluster.nodes["h1"]("image", "upload", name, "--file", str(image))
        guest = {"image": "tiny" if linux else name, "memory_mb": 128, "user_data": COUNTING_SCRIPT}
        place = {"node": "h1", "pool": "ceph", "network": "lab", "address": address}
        self.id = cluster.run("/v1/vms", name=name, **guest, **place)["vm"]
        self.wait_for_write("h1")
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

    def _serial_log(self, node: str) -> Path:
        return self.cluster.hosts[node].root / f"var/lib/girginosvm/serial/{self.id}.log"
