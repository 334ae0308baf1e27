"""A power failure takes the last commits of the database, and leaves Raft's journal. Real processes on fake hosts."""

from __future__ import annotations

import time
from tempfile import TemporaryDirectory

from girginosvm.daemon import seen_entry
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.node_cluster import join, run_nodes, start_voters, wait_for_voters
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import host_of, migrate, power_of, run_vm, wait_for_end


def read_database_files(node):
    """Return the content of the database and of its write-ahead log at one moment."""
    node.pause()
    files = {path: path.read_bytes() for path in sorted(node.root.rglob("db/state.db*")) if path.suffix != ".db-shm"}
    node.resume()
    return files


def lose_power(node, flushed_files):
    """End the processes, and give the files of the database the content that they had at the last flush."""
    node.end_after_kill()
    node.pause()
    for process in ("agent", "raft"):
        node.kill(process)
    for path, content in flushed_files.items():
        path.write_bytes(content)
    (node.root / "var/lib/girginosvm/db/state.db-shm").unlink()


def test_host_that_boots_before_the_others_starts_its_vms_but_not_the_one_that_it_has_just_given_away(tmp_path):
    with TemporaryDirectory(prefix="gvm-") as sockets, run_nodes(tmp_path) as start:
        nodes = {name: start(name, TMPDIR=sockets).ready() for name in ("n1", "n2")}
        source, target = nodes.values()
        source.upload_image("tiny", create_qcow2(source.root / "tiny.qcow2"))
        join(target, source, "n2")
        wait_for_voters(source, 2)
        source.wait_for("/v1/nodes", lambda reply: [node["state"] for node in reply["items"]] == ["ready"] * 2)
        moved, kept = run_vm(nodes), run_vm(nodes)

        flushed_files = read_database_files(source)
        host_of(source).delay("migrations.discard", 60_000)  # the power fails before the source has cleaned up
        assert wait_for_end(source, migrate(source, moved, target="n2"))["state"] == "done"
        lose_power(source, flushed_files)
        host_of(source).delay("migrations.discard", 0)
        FakeDomains(host_of(source)).kill(kept, reason="")

        target.pause()
        source = start("n1", again=True, TMPDIR=sockets)
        source.wait_until(lambda: power_of(source, kept) == "running", "the start of the VM that has stayed")
        assert "raft.entries-repeated" in (source.root / "log").read_text()
        assert power_of(source, moved) == "stopped"
        target.resume()
        source.wait_until(lambda: not power_of(source, moved), "the removal of the old domain")
        assert power_of(target, moved) == "running"


def test_host_whose_journal_lacks_what_it_has_acted_on_starts_its_vms_only_with_a_leader(start_node):
    nodes = start_voters(start_node, 2)
    first, second = nodes.values()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm(nodes)
    member = next(node["id"] for node in first.call("GET", "/v1/nodes")["items"] if node["name"] == "n1")
    second.pause()
    first.stop()
    FakeDomains(host_of(first)).kill(vm, reason="")
    (path,) = first.root.rglob(seen_entry.FILE_NAME)
    seen = seen_entry.read_position(path, member)
    path.write_bytes(seen_entry._with_checksum(seen_entry._POSITION.pack(seen.log_index + 1, seen.at_ms), member))

    first = start_node("n1", again=True)
    first.wait_until(lambda: "agent.waiting" in (first.root / "log").read_text(), "the wait for a leader")
    due_s = time.monotonic() + 10  # by then a host with a whole database has started its VMs
    first.wait_until(lambda: power_of(first, vm) == "running" or time.monotonic() > due_s, "a start that is too early")
    assert "agent.database-behind" in (first.root / "log").read_text()
    assert power_of(first, vm) == "stopped"
    (shown,) = first.call("GET", "/v1/host/vms")["items"]
    assert (shown["waits_for_quorum"], shown["override_applies"]) == (True, False)
    second.resume()
    first.wait_until(lambda: power_of(first, vm) == "running", "the start of the VM")
