"""Long work on a real host is cancelled or outlives its guest, and leaves nothing behind."""

from __future__ import annotations

import os
import shutil
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.test_disk_safety import Lab, lab, shared_lab
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

__all__ = ["lab", "shared_lab"]

pytestmark = [pytest.mark.lab, pytest.mark.soak]

# Passes on 256 KiB a second, so that the memory of a Linux guest takes minutes.
THROTTLE = "import os, time\nwhile data := os.read(0, 65536):\n    os.write(1, data)\n    time.sleep(0.25)"


@contextmanager
def wrapped(lab: Lab, program: str, script: str) -> Iterator[None]:
    """Replace a program on h1 by a shell script, in which ``$real`` is the program."""
    name = Path(program).name
    real, wrapper = lab.h1.state / f"real-{name}", lab.h1.state / f"slow-{name}"
    shutil.copy(program, real)
    wrapper.write_text(f"#!/bin/sh\nreal={real}\n{script}\n")
    wrapper.chmod(0o755)
    lab.h1.run("mount", "--bind", str(wrapper), program)
    try:
        yield
    finally:
        lab.h1.run("umount", "--lazy", program)


def slow_copies(lab: Lab) -> Any:
    script = '[ "$1" = convert ] && shift && exec $real convert -r 16k "$@"\nexec $real "$@"'
    return wrapped(lab, "/usr/bin/qemu-img", script)


def is_running(lab: Lab, word: str) -> bool:
    return any(word in argument for line in lab.h1.command_lines().values() for argument in line)


def booted_vm(lab: Lab) -> tuple[str, Guest]:
    vm, guest = lab.create("web", image="tiny", memory_mb=192), Guest(lab.cluster.nodes["h1"])
    guest.wait_for_boot()
    return vm, guest


def assert_cancelled(lab: Lab, vm: str, answer: Any) -> None:
    assert lab.end(answer)["problem"]["code"] == "cancelled"
    wait_until(lambda: len(lab.api.call("GET", "/v1/vms")["items"]) == 1, 60, "the deletion of a clone")
    pool = lab.h1.root / lab.pool("default")["path"].lstrip("/")
    (disk,) = [name for name in lab.h1.run("ls", "-A", str(pool)).stdout.split() if vm[:8] in name or "qcow2" in name]
    assert lab.h1.run("qemu-img", "snapshot", "-U", "-l", str(pool / disk)).stdout == ""
    assert not is_running(lab, "convert")


def test_cancelled_snapshot_with_memory_lets_the_guest_continue(lab: Lab) -> None:
    vm, guest = booted_vm(lab)
    guest.run("echo marker >/dev/shm-marker")
    with wrapped(lab, "/usr/lib/libvirt/libvirt_iohelper", f"{sys.executable} -c '{THROTTLE}' | $real \"$@\""):
        answer = lab.request(f"/v1/vms/{vm}/snapshots", name="warm", memory=True)
        wait_until(lambda: is_running(lab, "real-libvirt_iohelper"), 60, "the saving of the memory")
        lab.api.call("POST", f"/v1/operations/{answer['operation']}/cancel", {})
        assert_cancelled(lab, vm, answer)
    assert guest.run("cat /dev/shm-marker; echo new >/dev/vda && sync && echo written").split() == ["marker", "written"]


def test_source_of_a_clone_is_started_after_a_crash_and_can_be_powered_off(lab: Lab) -> None:
    vm, _ = booted_vm(lab)
    with slow_copies(lab):
        answer = lab.request(f"/v1/vms/{vm}/clone", name="copy")
        wait_until(lambda: is_running(lab, "convert"), 60, "the copy")
        (crashed,) = lab.h1.qemu_pids()
        os.kill(crashed, signal.SIGKILL)
        wait_until(lambda: set(lab.h1.qemu_pids()) - {crashed}, 60, "the start")
        wait_until(lambda: lab.state(lab.h1, vm).startswith("running"), 60, "the guest")
        assert lab.operation(answer)["state"] == "running"
        lab.do(f"/v1/vms/{vm}/stop", force=True)
        assert_cancelled(lab, vm, answer)


def test_cancelled_rebuild_keeps_the_old_disk(lab: Lab) -> None:
    vm = lab.create("web", image="tiny", memory_mb=192, full_copy=True)
    with slow_copies(lab):
        answer = lab.request(f"/v1/vms/{vm}/rebuild", confirm=True)
        wait_until(lambda: is_running(lab, "convert"), 60, "the copy")
        lab.api.call("POST", f"/v1/operations/{answer['operation']}/cancel", {})
        assert_cancelled(lab, vm, answer)
    assert lab.state(lab.h1, vm).startswith("running")
