"""A real guest stays paused when it migrates, and when its disks move."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.guest_image import tiny_image
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def test_paused_guest_moves_there_and_back_and_continues() -> None:
    """A guest that has never run on its host could neither get a snapshot there nor migrate again."""
    with LabCluster(2) as lab:
        lab.start_nodes(tiny_image())
        lab.join("h2")
        node = lab.nodes["h1"]
        node("storage", "pool", "add", "other", "--path", "/srv/other")
        node(
            "vm",
            "create",
            "web",
            "--image",
            "tiny",
            "--network",
            "lab",
            "--pool",
            "default",
            "--memory",
            "192",
            "--node",
            "h1",
        )
        web = Guest(node)
        web.wait_for_boot()
        web.run("echo kept >/in-memory")
        wait_until(lambda: len(node("node", "numa")) == 2, 90, "the report of h2")
        node("vm", "pause", "web")
        for target, *options in (("h2", "--node", "h2"), ("h1", "--node", "h1"), ("h1", "--pool", "other")):
            node("vm", "migrate", "web", *options, timeout=300)
            vm = node("vm", "show", "web")
            assert (vm["node"], vm["state"], vm["state_reason"]) == (target, "paused", "user")
            node("vm", "snapshot", "create", "web", "--name", "one")
            node("vm", "snapshot", "rm", "web", "--name", "one", "--yes")
        node("vm", "resume", "web")
        assert web.run("cat /in-memory") == "kept"
        _check_that_libvirt_resumes_no_guest_that_it_sends(lab, web)


def _check_that_libvirt_resumes_no_guest_that_it_sends(lab: LabCluster, web: Guest) -> None:
    """Otherwise a late step of the source could let the guest write beside its copy on the target."""
    node, source = lab.nodes["h1"], lab.hosts["h1"]
    vm = node("vm", "show", "web")["id"]
    node("vm", "pause", "web")
    with ThreadPoolExecutor(1) as pool:
        moving = pool.submit(node, "vm", "migrate", "web", "--node", "h2", "--bandwidth", "20MiB/s", timeout=300)
        wait_until(lambda: "Outgoing" in source.run("virsh", "domjobinfo", vm).stdout, 60, "the copy to begin")
        assert source.run("virsh", "resume", vm, check=False).returncode
        moving.result()
    node("vm", "resume", "web")
    assert web.run("cat /in-memory") == "kept"
