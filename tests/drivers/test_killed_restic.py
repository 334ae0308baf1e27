"""A worker that is killed together with the real restic leaves a lock, and nothing has to be repaired by hand."""

from __future__ import annotations

import os
import shutil
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from tests.drivers.test_backup_verification import verify
from tests.drivers.test_restic import soak
from tests.integration.test_vm_backups import BackupNode, text, workers_of
from tests.support.repositories import files_of
from tests.support.vm_pair import wait_for_end

pytestmark = pytest.mark.host

# At 1 KiB/s restic cannot finish before it is killed.
SLOW_RESTIC = """#!/bin/sh
if [ -e {slow} ]; then
  echo "$TMPDIR" > {slow}.new && mv {slow}.new {started}
  exec {restic} --limit-download 1 "$@"
fi
exec {restic} "$@"
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    directory = tmp_path_factory.mktemp("killed")
    program, root = directory / "restic", directory / "n1"
    program.write_text(SLOW_RESTIC.format(slow=root / "slow", started=root / "started", restic=shutil.which("restic")))
    program.chmod(0o755)
    with BackupNode(root, directory / "share", PATH=f"{directory}:{os.environ['PATH']}") as started:
        yield started.set_up()


def kill_with_lock(node, repository, method, path):
    """Send a request, and kill all processes of its worker while restic runs. Returns the ended operation."""
    started = node.root / "started"

    def locks():
        return [lock for lock in (repository / "locks").iterdir() if len(lock.name) == 64]

    (node.root / "slow").touch()
    answer = node.call(method, path, {})
    node.wait_until(lambda: started.exists() and locks(), "restic and the lock")
    (node.root / "slow").unlink()
    for worker in workers_of(node):
        with suppress(ProcessLookupError):
            os.killpg(worker, signal.SIGKILL)
    ended = wait_for_end(node, answer)
    shutil.rmtree(Path(started.read_text().strip()))  # its temporary directory
    started.unlink()
    assert len(locks()) == 1
    return ended


@pytest.mark.parametrize("killed", ["prune", *soak("verify")])
@pytest.mark.parametrize("comes_next", ["backup", *soak("verify", "prune")])
def test_work_continues_after_a_kill(node, killed, comes_next):
    vm = node.create_vm(f"{killed}-{comes_next}")
    node.write(vm, old := text(4))
    first = node.back_up(vm)
    node.write(vm, text(3))
    second = node.back_up(vm)
    node.write(vm, content := old[: len(old) // 4] + text(1))
    kept = node.back_up(vm)
    repository = node.share / kept["repository"]

    def size():
        return sum(pack.stat().st_size for pack in files_of(repository, "data"))

    def back_up():
        node.assert_has(node.back_up(vm), content)

    def check():
        assert verify(node, kept) == "done"

    def prune():
        before = size()
        assert node.finish("DELETE", f"/v1/vm-backups/{second['id']}")["ended"]["state"] == "done"
        assert size() < before * 0.8

    if killed == "verify":
        ended = kill_with_lock(node, repository, "POST", f"/v1/vm-backups/{kept['id']}/verify")
        assert ended["problem"]["code"] == "worker-failed"
    else:  # the kept backup needs a quarter of the pack of the first one, so restic has to rewrite that
        assert kill_with_lock(node, repository, "DELETE", f"/v1/vm-backups/{first['id']}")["state"] == "done"

    work = {"backup": back_up, "verify": check, "prune": prune}
    work.pop(comes_next)()
    assert list((repository / "locks").iterdir()) == []
    for rest in work.values():
        rest()
    node.assert_has(kept, content)
    assert {backup["state"] for backup in node.call("GET", f"/v1/vm-backups?vm={vm}")["items"]} == {"complete"}
