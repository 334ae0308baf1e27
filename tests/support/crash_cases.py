"""Actions of users, and the failpoints on the path of each.

``points`` names methods, for failpoints on both sides, or single failpoints (``name:side``). Each action is interrupted
at all of its failpoints. Together they have to cover all failpoints of the code (``test_crash``).
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, PowerState
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support import consoles, node_audit
from tests.support.lab import image_mirror
from tests.support.node_processes import Node, create_qcow2

_numbers = itertools.count(1)
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f test"
# The failpoints on the path of every write, and those of every pass of the reconcilers.
WRITE = "agent/propose agent/propose:sent raft/journal.write raft/journal.flush raft/machine.apply"
OBSERVE = (
    "agent/domains.observe agent/volumes.observe agent/bridges.observe agent/bridges.up_names agent/filter.observe "
    "agent/filter.block_management_ports agent/connections.apply"
)


class CrashCase(msgspec.Struct, frozen=True):
    """``run`` sends the request with an idempotency key and returns the answer. Its last argument is the result of
    ``set_up``."""

    name: str
    points: str
    run: Callable[[Node, str, Any], Any]
    set_up: Callable[[Node], Any] = lambda node: None
    clean_up: Callable[[Node, Any], None] = lambda node, answer: None

    def failpoints(self) -> list[str]:
        """Return all failpoints of this case, with the name of the process."""
        names = []
        for point in self.points.split():
            names += [point] if ":" in point else [f"{point}:before", f"{point}:after"]
        return names


def request_action(method: str, path: str, body: Any = None) -> Callable[[Node, str, Any], Any]:
    """Return a request. ``{prepared}`` in the path stands for the result of ``set_up``."""
    return lambda node, key, prepared: node.call(method, path.format(prepared=prepared), body, key=key)


def create_vm(node: Node, key: str = "", name: str | None = None, **more: Any) -> Any:
    """Create a VM. Without ``name`` it gets an unused one."""
    body = {"name": f"web{next(_numbers)}" if name is None else name, "image": "tiny", "memory_mb": 256, **more}
    return node.call("POST", "/v1/vms", body, key=key)


def create_running_vm(node: Node) -> str:
    vm = str(create_vm(node)["vm"])
    node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "running")
    return vm


def create_stopped_vm(node: Node) -> str:
    vm = str(create_vm(node, start=False)["vm"])
    node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "stopped")
    return vm


def destroy_vm(node: Node, answer: Any) -> None:
    node.call_ok("DELETE", f"/v1/vms/{answer['vm']}", {"purge": True, "force": True})


def check_cores_and_destroy(node: Node, answer: Any) -> None:
    """The VM ``other`` keeps off the cores of the new VM."""
    cpus = sorted(node.call("GET", f"/v1/vms/{answer['vm']}")["pinning"]["cpus"])
    node.wait_until(lambda: node.host_state().get("avoided_cpus", {}).get(answer["other"]) == cpus, "other cores")
    for vm in (answer["other"], answer["vm"]):
        destroy_vm(node, {"vm": vm})


def delete_retained_disk(node: Node, answer: Any) -> None:
    """Delete the row of the retained disk. The product keeps its file, so this also deletes the file."""
    (disk,) = node.call("GET", "/v1/disks")["items"]
    assert disk["path"].endswith(f"{answer['vm']}-0.qcow2")
    node.call_ok("DELETE", f"/v1/disks/{disk['id']}")
    with FakeHostState(node.root / node_audit.HOME / "fake-host.json").edit("volumes") as volumes:
        del volumes[str(Path(node.root, disk["path"].lstrip("/")))]


def destroy_adopted(node: Node, answer: Any) -> None:
    """Destroy an adopted VM. Its disk is outside the pools, so only the row is deleted."""
    node.call_ok("DELETE", f"/v1/vms/{answer['vm']}", {"force": True})
    node.wait_for("/v1/disks", lambda reply: reply["items"])
    for disk in node.call("GET", "/v1/disks")["items"]:
        node.call_ok("DELETE", f"/v1/disks/{disk['id']}")


def add_unmanaged_domain(node: Node) -> str:
    """Add a running domain that girginosvm did not create, with a disk outside the pools."""
    vm, name = str(uuid.uuid4()), f"old{next(_numbers)}"
    domain = ObservedDomain(
        id=vm,
        name=name,
        managed=False,
        power=PowerState.RUNNING,
        memory_bytes=1 << 28,
        disks=(DiskSpec(f"/srv/{name}.qcow2", "qcow2", "vda"),),
    )
    FakeDomains(FakeHostState(node.root / node_audit.HOME / "fake-host.json")).add_domain(domain)
    node.wait_for("/v1/vms?foreign=true", lambda reply: vm in {row["id"] for row in reply["items"]})
    return vm


def create_network(node: Node) -> str:
    body = {"name": f"net{next(_numbers)}", "bridge": f"br{next(_numbers)}"}
    return str(node.call("POST", "/v1/networks", body)["network"])


def create_mirror(node: Node) -> str:
    """Create a mirror with an image of more than one chunk. Returns its directory."""
    folder = node.root / "mirror"
    if not folder.exists():
        folder.mkdir()
        image_mirror.create_mirror(folder, {"large": create_qcow2(node.root / "large.qcow2", 3, full=True)})
    return str(folder)


def pull_image(node: Node, key: str, prepared: Any) -> Any:
    return node.call("POST", "/v1/images/pull", {"name": "large", "source": prepared, "insecure": True}, key=key)


def upload_image(node: Node, key: str, prepared: Any) -> Any:
    """Upload an image. Uploads have no key: the second one may be refused because the image exists."""
    answer = node.upload_image("large", node.root / "mirror/large.qcow2")
    assert answer.get("code", "image-exists") == "image-exists", answer
    return {"image": "large"}


def remove_image(node: Node, answer: Any) -> None:
    node.call_ok("DELETE", f"/v1/images/{answer['image']}")


def create_image(node: Node) -> str:
    create_mirror(node)
    upload_image(node, "", None)
    return "large"


def unused_number(node: Node) -> int:
    """Return a number that no name contains yet."""
    return next(_numbers)


def add_network(node: Node, key: str, prepared: Any) -> Any:
    body = {
        "name": f"net{prepared}",
        "bridge": f"br{prepared}",
        "kind": "nat",
        "cidr": "10.8.0.0/24",
        "gateway": "10.8.0.1",
    }
    return node.call("POST", "/v1/networks", body, key=key)


def add_pool(node: Node, key: str, prepared: Any) -> Any:
    return node.call("POST", "/v1/pools", {"name": f"pool{prepared}", "path": f"/srv/pool{prepared}"}, key=key)


def restart_agent(node: Node, key: str, prepared: Any) -> Any:
    """Kill the agent. The failpoint then kills it again during its start."""
    node.kill("agent")
    return {"items": node.call("GET", "/v1/nodes")["items"]}


def fill_log(node: Node, key: str, prepared: Any) -> Any:
    """Write enough entries for new segments, a checkpoint, and the deletion of old segments."""
    for number in range(60):
        answer = node.call("POST", "/v1/tokens", {"name": f"log-{next(_numbers)}-{number}", "role": "viewer"})
        assert "token" in answer or answer["code"] == "token-exists", answer  # tokens have no idempotency key
    return {}


def fake_host(node: Node) -> FakeHostState:
    return FakeHostState(node.root / node_audit.HOME / "fake-host.json")


def run_operation(node: Node, method: str, path: str, body: Any = None) -> None:
    wait_for_success(node, node.call_ok(method, path, body))


def wait_for_success(node: Node, answer: Any) -> None:
    ended = node.wait_for(f"/v1/operations/{answer['operation']}", lambda reply: reply["state"] != "running")
    assert ended["state"] == "done", ended


def disk_content(node: Node, vm: str, text: str = "") -> str:
    """Return what the first disk of a VM has, after writing ``text`` to it."""
    path = str(node.root / node.call("GET", f"/v1/vms/{vm}")["disks"][0]["path"].lstrip("/"))
    with fake_host(node).edit("contents") as contents:
        contents[path] = text or contents.get(path, "")
        return str(contents[path])


def create_vm_with_snapshot(node: Node) -> str:
    vm = create_running_vm(node)
    disk_content(node, vm, "old")
    run_operation(node, "POST", f"/v1/vms/{vm}/snapshots", {"name": "one"})
    disk_content(node, vm, "new")
    return vm


def expect(content: str, *snapshots: str) -> Callable[[Node, Any], None]:
    """Return a clean-up that first checks the operation, the disk and the snapshots."""

    def check(node: Node, answer: Any) -> None:
        wait_for_success(node, answer)
        rows = node.call("GET", f"/v1/vms/{answer['vm']}/snapshots")["items"]
        assert (disk_content(node, answer["vm"]), *(row["name"] for row in rows)) == (content, *snapshots)
        on_host = fake_host(node).section("snapshots")
        assert {key for key, disks in on_host.items() if answer["vm"] in str(disks)} == {row["id"] for row in rows}
        node.wait_for("/v1/disks", lambda reply: not reply["items"])
        destroy_vm(node, answer)

    return check


def create_hibernated_vm(node: Node) -> str:
    vm = create_running_vm(node)
    wait_for_success(node, node.call("POST", f"/v1/vms/{vm}/hibernate", {}))
    return vm


def expect_state(state: str, reason: str) -> Callable[[Node, Any], None]:
    """Return a clean-up that first checks the operation, and the state of the VM with its reason."""

    def check(node: Node, answer: Any) -> None:
        wait_for_success(node, answer)
        vm = node.call("GET", f"/v1/vms/{answer['vm']}")
        assert (vm["state"], vm["state_reason"]) == (state, reason)
        destroy_vm(node, answer)

    return check


def create_vm_and_retained_disk(node: Node) -> tuple[str, str]:
    wait_for_success(node, node.call("DELETE", f"/v1/vms/{create_stopped_vm(node)}"))
    return create_running_vm(node), node.call("GET", "/v1/disks")["items"][0]["id"]


def attach_disk(**body: str) -> Callable[[Node, str, Any], Any]:
    return lambda node, key, ids: node.call("POST", f"/v1/vms/{ids[0]}/disks/attach", {"disk": ids[1], **body}, key=key)


def clone_vm(node: Node, key: str, prepared: Any) -> Any:
    return node.call("POST", f"/v1/vms/{prepared}/clone", {"name": f"of-{prepared}"}, key=key) | {"source": prepared}


def check_clone(node: Node, answer: Any) -> None:
    expect("new")(node, answer)
    expect("new", "one")(node, answer | {"vm": answer["source"]})


def open_console(node: Node, key: str, prepared: Any) -> Any:
    """The first attempt ends with the agent."""
    with contextlib.suppress(OSError):
        assert asyncio.run(consoles.echo(node, prepared, b"x")) in (b"x", b"")
    return {"vm": prepared}


CRASH_CASES = (
    CrashCase(
        "snapshot",
        "agent/snapshots.resume_guest agent/snapshots.create",
        request_action("POST", "/v1/vms/{prepared}/snapshots", {"name": "two"}),
        create_vm_with_snapshot,
        expect("new", "one", "two"),
    ),
    CrashCase(
        "revert",
        "agent/snapshots.revert agent/snapshot.revert-disk:after agent/domains.define",
        request_action("POST", "/v1/vms/{prepared}/snapshots/one/revert", {}),
        create_vm_with_snapshot,
        expect("old", "one"),
    ),
    CrashCase(
        "pause",
        "agent/domains.pause_guest",
        request_action("POST", "/v1/vms/{prepared}/pause", {}),
        create_running_vm,
        expect_state("paused", "user"),
    ),
    CrashCase(
        "hibernate",
        "agent/snapshots.save_memory",
        request_action("POST", "/v1/vms/{prepared}/hibernate", {}),
        create_running_vm,
        expect_state("hibernated", "saved"),
    ),
    CrashCase(
        "start after hibernate",
        "agent/snapshots.load_memory",
        request_action("POST", "/v1/vms/{prepared}/start", {}),
        create_hibernated_vm,
        expect_state("running", "unpaused"),
    ),
    CrashCase(
        "snapshot rm",
        "agent/snapshots.delete",
        request_action("DELETE", "/v1/vms/{prepared}/snapshots/one"),
        create_vm_with_snapshot,
        expect("new"),
    ),
    CrashCase("clone", "agent/snapshots.create agent/snapshots.export", clone_vm, create_vm_with_snapshot, check_clone),
    CrashCase(
        "rebuild",
        "agent/volumes.ensure agent/domains.power_off",
        request_action("POST", "/v1/vms/{prepared}/rebuild", {"confirm": True, "purge": True}),
        create_running_vm,
        expect(""),
    ),
    CrashCase(
        "disk add",
        "agent/devices.update",
        request_action("POST", "/v1/vms/{prepared}/disks", {"size_gb": 1}),
        create_running_vm,
        expect(""),
    ),
    CrashCase("disk attach", "agent/volumes.remove_snapshots", attach_disk(), create_vm_and_retained_disk, expect("")),
    CrashCase("disk copy", "agent/volumes.copy", attach_disk(pool="default"), create_vm_and_retained_disk, expect("")),
    CrashCase(
        "growth",
        "agent/devices.grow_guest",
        request_action("POST", "/v1/vms/{prepared}/settings", {"vcpu": 2}),
        create_running_vm,
        expect(""),
    ),
    CrashCase(
        "disk resize",
        "agent/devices.grow_disk",
        request_action("POST", "/v1/vms/{prepared}/disks/resize", {"size_gb": 2}),
        create_running_vm,
        expect(""),
    ),
    CrashCase(
        "ssh key",
        "agent/guest_agents.add_ssh_keys",
        request_action("POST", "/v1/vms/{prepared}/ssh-keys", {"keys": SSH_KEY}),
        create_running_vm,
        expect(""),
    ),
    CrashCase(
        "password",
        "agent/guest_agents.set_password",
        request_action("POST", "/v1/vms/{prepared}/password", {"password": "new one"}),
        create_running_vm,
        expect(""),
    ),
    CrashCase(
        "dedicated cores",
        "agent/devices.avoid_cpus",
        lambda node, key, other: {
            **create_vm(node, key, f"own-{other[:8]}", plan="vds-2", memory_mb=4096),
            "other": other,
        },
        create_running_vm,
        check_cores_and_destroy,
    ),
    CrashCase("console", "agent/consoles.open", open_console, create_running_vm, destroy_vm),
    CrashCase(
        "create",
        f"{WRITE} {OBSERVE} agent/volumes.ensure_pool agent/volumes.ensure agent/seeds.ensure "
        "agent/seed.rename agent/filter.apply agent/domains.define agent/domains.start",
        create_vm,
        lambda node: f"web{next(_numbers)}",
        destroy_vm,
    ),
    CrashCase(
        "destroy and purge",
        f"{WRITE} {OBSERVE} agent/domains.power_off agent/domains.undefine agent/volumes.remove "
        "agent/seeds.remove agent/filter.apply",
        request_action("DELETE", "/v1/vms/{prepared}", {"purge": True, "force": True}),
        create_running_vm,
    ),
    CrashCase(
        "destroy and keep",
        "agent/propose agent/domains.undefine agent/seeds.remove agent/filter.apply raft/machine.apply",
        request_action("DELETE", "/v1/vms/{prepared}", {"force": True}),
        create_running_vm,
        delete_retained_disk,
    ),
    CrashCase(
        "stop with force",
        "agent/propose:sent agent/domains.define agent/domains.power_off raft/journal.flush",
        request_action("POST", "/v1/vms/{prepared}/stop", {"force": True}),
        create_running_vm,
        destroy_vm,
    ),
    CrashCase(
        "stop gracefully",
        "agent/domains.define agent/domains.shutdown",
        request_action("POST", "/v1/vms/{prepared}/stop", {}),
        create_running_vm,
        destroy_vm,
    ),
    CrashCase(
        "start",
        "agent/propose:after agent/domains.define agent/domains.start",
        request_action("POST", "/v1/vms/{prepared}/start", {}),
        create_stopped_vm,
        destroy_vm,
    ),
    CrashCase(
        "reboot",
        "agent/domains.define agent/domains.reboot",
        request_action("POST", "/v1/vms/{prepared}/reboot", {}),
        create_running_vm,
        destroy_vm,
    ),
    CrashCase(
        "adopt",
        "agent/propose:sent agent/domains.adopt agent/domains.disk_sizes agent/devices.read_definition "
        "agent/volumes.backing_chain",
        request_action("POST", "/v1/vms/{prepared}/adopt", {}),
        add_unmanaged_domain,
        destroy_adopted,
    ),
    CrashCase(
        "image pull",
        "agent/propose:sent agent/images.ensure agent/image.chunk:after agent/image.rename",
        pull_image,
        create_mirror,
        remove_image,
    ),
    CrashCase(
        "image upload",
        "agent/upload.write agent/images.convert agent/images.inspect agent/upload.rename agent/propose "
        "agent/propose:sent raft/machine.apply",
        upload_image,
        create_mirror,
        remove_image,
    ),
    CrashCase(
        "image rm",
        "agent/propose:sent agent/images.remove",
        request_action("DELETE", "/v1/images/{prepared}"),
        create_image,
    ),
    CrashCase(
        "network add",
        "agent/propose:sent agent/bridges.uses agent/bridges.ensure",
        add_network,
        unused_number,
        lambda node, answer: node.call_ok("DELETE", f"/v1/networks/{answer['network']}"),
    ),
    CrashCase(
        "network rm",
        "agent/propose:sent agent/bridges.remove",
        request_action("DELETE", "/v1/networks/{prepared}"),
        create_network,
    ),
    CrashCase(
        "pool add",
        "agent/propose:sent agent/volumes.ensure_pool agent/volumes.remove_leftovers "
        "agent/volumes.facts agent/volumes.observe",
        add_pool,
        unused_number,
        lambda node, answer: node.call_ok("DELETE", f"/v1/pools/{answer['pool']}"),
    ),
    CrashCase(
        "agent start",
        "agent/facts.observe agent/facts.kvm agent/facts.capabilities agent/facts.processor agent/replicas.version "
        "agent/images.remove_leftovers agent/volumes.remove_leftovers "
        "agent/volumes.facts agent/propose agent/usage.read agent/disks.scan agent/passthrough.scan",
        restart_agent,
    ),
    CrashCase("long log", "raft/journal.roll raft/journal.drop raft/machine.checkpoint", fill_log),
)
# Failpoints that a node passes only once, in its first start.
FIRST_START = CrashCase(
    "first start",
    "raft/identity.rename raft/journal.begun raft/vote.set raft/journal.roll raft/journal.flush "
    "raft/machine.apply "
    "agent/cluster-key.rename agent/first-password.rename agent/pki.ca.key agent/pki.ca.crt agent/pki.server.pem "
    "agent/pki.authority.pem "
    "agent/propose agent/propose:sent agent/volumes.ensure_pool agent/bridges.ensure",
    lambda node, key, prepared: {},
)
# Failpoints of a volume that qemu-img creates in a real directory, which fake hosts do not do.
REAL_VOLUME = ("agent/volume.link:before", "agent/volume.link:after", "agent/program.run:after")
