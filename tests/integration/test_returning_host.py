"""A host returns after its VM was recovered on another node. Real processes on fake hosts, with real backups."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

import pytest

from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.probes import silence_path
from tests.integration.test_lost_database import SMALL_JOURNAL, first_journal_index, log_contains
from tests.support.node_cluster import StartNode, join, run_nodes, wait_for_voters, write_token
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import disks_of, host_of, migrate, power_of, request_until_accepted, wait_for_end

RETURN_FAILPOINTS = tuple(
    f"agent/{name}.rename:{side}" for name in ("newer-state", "ended-guest") for side in ("before", "after")
)
NEWER = "written after the backup"


class Cluster:
    """The VMs ``recovered`` and ``kept`` are on n3, and the first has a backup."""

    def __init__(self, start: StartNode, share: Path, **environment: str) -> None:
        self._start, self._environment = start, environment
        nodes = {name: start(name, **environment) for name in ("n1", "n2", "n3")}
        self.first, self.second, self.old = (node.ready() for node in nodes.values())
        self.first.upload_image("tiny", create_qcow2(self.first.root / "tiny.qcow2"))
        for name in ("n2", "n3"):
            join(nodes[name], self.first, name)
        wait_for_voters(self.first, 3)
        share.mkdir()
        self.first.call("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(share)})
        self.recovered = self.finish("/v1/vms", name="db", image="tiny", memory_mb=64, node="n1")["vm"]
        self.kept = self.finish("/v1/vms", name="web", image="tiny", memory_mb=64, node="n3")["vm"]
        self.finish(f"/v1/vms/{self.recovered}/backups")  # on the own disk of n1, which therefore has to write it
        self.finish(f"/v1/vms/{self.recovered}/migrate", target="n3")
        self.first.wait_until(lambda: not disks_of(self.first, self.recovered), "the deletion of the moved disk")
        self.disk = self.first.call("GET", f"/v1/vms/{self.recovered}")["disks"][0]["path"]
        self.old_id = self.first.call("GET", "/v1/nodes/n3")["id"]
        with host_of(self.old).edit("contents") as contents:
            contents[str(self.old.root / self.disk.lstrip("/"))] = NEWER

    def finish(self, path: str, **body: Any) -> Any:
        answer = request_until_accepted(self.first, path, **body)
        operation = wait_for_end(self.first, answer)
        assert operation["state"] == "done", operation
        return answer

    def recover(self, *, keeps_guests: bool) -> None:
        """End the processes of n3, let it answer no probes, and recover the VM on n1."""
        self.old.stop()
        silence_path(self.old_id).touch()
        for vm in () if keeps_guests else (self.recovered, self.kept):
            FakeDomains(host_of(self.old)).kill(vm, reason="")
        self.finish(f"/v1/vms/{self.recovered}/recover", node="n1")
        self.first.wait_until(lambda: power_of(self.first, self.recovered) == "running", "the new guest")

    def boot(self) -> None:
        silence_path(self.old_id).unlink(missing_ok=True)
        self.old = self._start("n3", again=True, **self._environment)

    @contextmanager
    def without_leader(self) -> Iterator[None]:
        """Stop the Raft processes of the others. The agent of n1 still answers, and that of n2 is silent."""
        self.second.pause()
        os.kill(self.first.pid("raft"), signal.SIGSTOP)
        try:
            yield
        finally:
            self.first.resume()
            self.second.resume()

    def assert_cleaned_up(self, *, events: int) -> None:
        self.old.wait_until(lambda: not power_of(self.old, self.recovered), "the removal of the old domain")
        listed = self.old.call("GET", "/v1/events?filter=kind=vm.old-guest-ended")["items"]
        assert ["may have run twice for up to" in event["text"] for event in listed] == [True] * events
        assert power_of(self.first, self.recovered) == "running"
        self.assert_retained()

    def assert_retained(self) -> None:
        assert [(disk["node"], disk["path"]) for disk in self.first.call("GET", "/v1/disks")["items"]] == [
            ("n3", self.disk)
        ]
        assert self.old.host_state()["contents"][str(self.old.root / self.disk.lstrip("/"))] == NEWER


@pytest.fixture
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A short path, since the socket of a backup lies below it."""
    return tmp_path_factory.mktemp("return")


@contextmanager
def run_cluster(directory: Path, **environment: str) -> Iterator[Cluster]:
    # Probes and sockets are files in the temporary directory, which this process shares with the nodes.
    with (
        TemporaryDirectory(prefix="gvm-") as shared,
        patch("tempfile.tempdir", shared),
        run_nodes(directory) as start,
    ):
        yield Cluster(start, directory / "share", TMPDIR=shared, **environment)


def test_host_without_a_leader_ends_its_guest_on_the_word_of_a_member(directory: Path) -> None:
    with run_cluster(directory) as cluster:
        cluster.recover(keeps_guests=True)
        with cluster.without_leader():
            cluster.boot()
            old = cluster.old
            old.wait_until(lambda: power_of(old, cluster.recovered) == "stopped", "the end of the old guest")
            assert old.call("GET", f"/v1/vms/{cluster.recovered}")["node"] == "n3"  # its database is old
        cluster.assert_cleaned_up(events=1)
        assert power_of(old, cluster.kept) == "running"
        path = f"/v1/membership/members/{cluster.old_id}/vms"
        assert cluster.first.call("GET", path)["code"] == "permission-missing"


def test_host_that_boots_without_a_leader_starts_only_its_other_vm_and_gets_the_first_back(directory: Path) -> None:
    with run_cluster(directory) as cluster:
        assert cluster.old.call("PATCH", "/v1/safeguards/boot-quorum", {"enabled": False})["state"] == "off"
        cluster.recover(keeps_guests=False)
        last_event = cluster.old.last_domain_event()
        with cluster.without_leader():
            cluster.boot()
            old = cluster.old
            old.wait_until(lambda: power_of(old, cluster.kept) == "running", "the start of the other VM")
        cluster.assert_cleaned_up(events=0)
        assert (cluster.recovered, "started") not in old.domain_events_after(last_event)
        assert wait_for_end(old, migrate(cluster.first, cluster.recovered, target="n3"))["state"] == "done"
        old.wait_until(lambda: power_of(old, cluster.recovered) == "running", "the guest that has moved back")
        cluster.assert_retained()


def test_host_that_catches_up_by_a_snapshot_does_not_start_the_vm(directory: Path) -> None:
    with run_cluster(directory, **SMALL_JOURNAL) as cluster:
        cluster.recover(keeps_guests=False)
        last_event = cluster.old.last_domain_event()
        recovered_at = cluster.first.call("GET", "/v1/events?sort=-index&limit=1")["items"][0]["index"]
        for number in range(1000):
            if min(map(first_journal_index, (cluster.first, cluster.second))) > recovered_at:
                break
            write_token(cluster.first, f"token-{number}")
        cluster.boot()
        old = cluster.old
        old.wait_until(lambda: power_of(old, cluster.kept) == "running", "the start of the other VM")
        assert log_contains(old, "raft.snapshot-installed")
        cluster.assert_cleaned_up(events=0)
        assert (cluster.recovered, "started") not in old.domain_events_after(last_event)


@pytest.mark.parametrize("point", [*RETURN_FAILPOINTS, "agent/domains.power_off:after"])
def test_agent_that_is_killed_while_it_ends_the_guest_continues(directory: Path, point: str) -> None:
    with run_cluster(directory) as cluster:
        cluster.recover(keeps_guests=True)
        with cluster.without_leader():
            cluster.boot()
            old = cluster.old
            (old.root / "fuse").write_text(point)
            old.wait_until(lambda: old.killed and power_of(old, cluster.recovered) == "stopped", "crash and power-off")
        cluster.assert_cleaned_up(events=1)
