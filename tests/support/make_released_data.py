"""Stores what the last release writes: ``python -m tests.support.make_released_data``.

Run it once for each release, after adding that to ``old_release.py``. It runs the unchanged code of the release's
commit, and writes into ``tests/golden/``:

* ``data/``: the data directory of a node with the fake storage of its shared pools, and its REST answers;
* ``backups/``: a destination with backups of a VM and an archive of the center, one with their copies, and one of
  another cluster, for which the node is the second site; their key, and what they must contain;
* ``interface/``: the list of ``public_interface.py``;
* ``command-lines/``: the lines of ``command_lines.py``, each with its request;
* ``released.sha256``: the checksums of these files and of the recorded log.

Every later release has to open them: ``tests/integration/test_released_data.py`` and ``test_released_backups.py``.
"""

from __future__ import annotations

import hashlib
import json
import lzma
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.fake.shared_storage.driver import FakeSharedPools
from tests.support import command_lines, public_interface
from tests.support.center_archives import recovery_key
from tests.support.crash_cases import add_unmanaged_domain
from tests.support.node_processes import Node, create_qcow2
from tests.support.old_release import PREVIOUS, prefix_for, unpack_source
from tests.support.released_files import (
    ADA,
    CHECKSUMS,
    FAKE_STORAGE,
    GOLDEN,
    HOST,
    SHARED_VMS,
    files_of_release,
    recorded_root,
    saved_state,
)
from tests.support.shared_pools import KEY
from tests.support.vm_pair import host_of

RECORDED_PATHS = (
    "vms",
    "images",
    "networks",
    "pools",
    "users",
    "tokens",
    "nodes",
    "events?limit=1000",
    "operations?limit=1000",
    "leases",
    "disks",
    "retention",
    "membership",
    "centers",
    "membership/tokens",
    "plans",
    "vpcs",
    "reservations",
    "security-groups",
    "ha/vms",
    "vms/db",
    "vms/db/snapshots",
    "vms/db/schedules",
    "vms/web01/firewall",
    "vms/web01/cloud-init",
    "vms/web01/addresses",
    "vms/shop",
    "vm-disks",
    "customers",
    "customers/acme/users",
    "projects",
    "quotas",
    "offers",
    "traffic-volumes",
    "port-forwards",
    "reverse-names",
    "dcim/sites",
    "dcim/racks",
    "dcim/devices",
    "dcim/cables",
    "alert-rules",
    "auth/settings",
    "backup-destinations",
    "backup-keys",
    "backup-policies",
    "vm-backups",
    "backups",
    "pools/ceph",
    "pools/nfs",
    "vms/on-ceph",
    "vms/on-nfs",
    "access",
    "access/explanation?who=lin@example.org&vm=inner",
    "access/explanation?who=lin@example.org&vm=web01",
    "placement-rules",
    "placement-rules/on-ssd",
    "start-order",
    "device-mappings",
    "ssh-keys",
    "port-offers",
    "orders",
    "vms/planned/order",
    "portal/default-quota",
    "customers/acme/language",
    "balance",
    "backup-deletion",
    "backup-sites",
    "backup-site-vms",
)
OFFICE_NETWORK = {
    "name": "office",
    "bridge": "br-office",
    "cidr": "10.9.0.0/24",
    "gateway": "10.9.0.1",
    "dns": ["10.9.0.1"],
}
NAT_NETWORK = {"name": "behind", "kind": "nat", "bridge": "br-behind", "cidr": "10.8.0.0/24", "gateway": "10.8.0.1"}
WEB_VM = {
    "name": "web01",
    "image": "tiny",
    "network": "office",
    "tags": ["prod"],
    "notes": "Büro, İstanbul",
    "user_data": "#cloud-config\npackages: [nginx]\n",
}
SAVED_VM = {
    "image": "tiny",
    "vcpu": 2,
    "memory_mb": 128,
    "firmware": "uefi",
    "tpm": True,
    "user_data": "#cloud-config\npackages: [postgresql]\n",
}
NOT_RUN = {"destination": "nas", "enabled": False}
CEPH_POOL = {"name": "ceph", "ceph_monitors": "127.0.0.1", "ceph_pool": "vms", "ceph_user": "gvm", "key": KEY}
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f ada@laptop"
CENTER = {"bind": "127.0.113.7:2997", "public_url": "https://center.example.org:2997"}


def call_ok(node: Node, method: str, path: str, body: Any) -> Any:
    answer = node.call(method, f"/v1/{path}", body)
    assert "code" not in answer, answer
    return answer


def run_operation(node: Node, path: str, body: Any) -> Any:
    started = call_ok(node, "POST", path, body)
    ended = node.wait_for(f"/v1/operations/{started['operation']}", lambda answer: answer["state"] != "running")
    assert ended["state"] == "done", ended
    return started


def create_objects_of_level_2(node: Node) -> None:
    call_ok(node, "POST", "plans", {"name": "small", "vcpu": 2, "memory_mb": 512, "disk_iops": 500})
    call_ok(node, "POST", "vpcs", {"name": "private", "cidr": "10.7.0.0/24"})
    call_ok(node, "POST", "networks/office/reserve", {"address": "10.9.0.200", "note": "yazıcı"})
    call_ok(node, "POST", "security-groups", {"name": "admins", "rules": [{"protocol": "tcp", "ports": "22"}]})
    call_ok(node, "POST", "vms/web01/firewall", {"groups": ["admins"], "default_in": "drop"})
    call_ok(node, "POST", "vms/db/schedules", {"action": "snapshot", "cron": "0 3 29 2 *", "keep": 2})
    run_operation(node, "vms/db/disks", {"size_gb": 1})
    run_operation(node, "vms/db/nics", {"network": "private"})
    run_operation(node, "vms/db/snapshots", {"name": "cold"})
    run_operation(node, "vms/db/snapshots", {"name": "warm", "memory": True})
    run_operation(node, "vms/mail/clone", {"name": "mail2"})
    run_operation(node, "vms", {"name": "planned", "image": "tiny", "plan": "small"})


def create_objects_of_level_3(node: Node) -> None:
    """Alert channels and identity providers are left out: each node that opens the data would contact their servers."""
    call_ok(node, "POST", "customers", {"name": "acme", "email": "ops@acme.example", "external_id": "whmcs-17"})
    call_ok(node, "POST", "projects", {"name": "webshop", "customer": "acme", "notes": "Müşteri"})
    call_ok(node, "PATCH", "customers/acme/quota", {"vcpu": 16, "vms": 8})
    call_ok(node, "POST", "customers/acme/users", {"email": "bob@acme.example", "password": ADA["password"]})
    call_ok(node, "POST", "offers", {"plans": ["small"], "images": ["tiny"]})
    call_ok(node, "POST", "plans/small/traffic", {"volume_gb": 1000})
    run_operation(node, "vms", {"name": "inner", "image": "tiny", "network": "behind", "project": "webshop"})
    call_ok(node, "POST", "port-forwards", {"vm": "inner", "port": 2222, "vm_port": 22})
    call_ok(node, "POST", "vms/web01/reverse-names", {"name": "www.example.org"})
    call_ok(node, "POST", "vms/web01/addresses", {"address": "10.9.0.77"})
    call_ok(node, "POST", "dcim/sites", {"name": "ist1", "address": "Esenyurt, İstanbul"})
    rack = call_ok(node, "POST", "dcim/racks", {"site": "ist1", "name": "R03"})["id"]
    call_ok(node, "POST", "dcim/devices", {"rack": rack, "unit": 12, "name": "host", "node": "h1"})
    call_ok(node, "POST", "dcim/devices", {"rack": rack, "unit": 40, "name": "sw1", "kind": "switch"})
    call_ok(node, "POST", "dcim/cables", {"a": "host:eth0", "b": "sw1:12", "label": "blue"})
    call_ok(node, "POST", "auth/settings", {"session_length": "4h"})


def create_shared_pools(node: Node) -> None:
    """Create a pool on a Ceph that accepts only its key, and one on NFS. A running guest has written to each."""
    storage = FakeSharedPools(host_of(node))
    with storage.edit() as servers:
        servers.key = KEY
    run_operation(node, "pools", CEPH_POOL)
    run_operation(node, "pools", {"name": "nfs", "nfs": "127.0.0.1:/export"})
    for name, pool in SHARED_VMS.items():
        vm = run_operation(node, "vms", {"name": name, "image": "tiny", "pool": pool, "memory_mb": 64})["vm"]
        storage.write(vm, call_ok(node, "GET", f"vms/{vm}", None)["disks"][0]["path"], name)


def create_objects_of_level_4(node: Node) -> None:
    """Deleted backups and maintenance are left out, since they expire. E-mail would need a server."""
    create_shared_pools(node)
    lin = ADA | {"email": "lin@example.org", "role": "none", "must_change": False}
    call_ok(node, "POST", "users", lin)
    call_ok(node, "POST", "access", {"who": lin["email"], "project": "webshop", "role": "operator"})
    call_ok(node, "POST", "nodes/h1/tags", {"tags": ["ssd"]})
    call_ok(node, "POST", "placement-rules", {"name": "on-ssd", "vms": ["db", "mail"], "on": ["tag:ssd"]})
    call_ok(node, "POST", "placement-rules", {"name": "spread", "tags": ["prod"], "apart": True})
    call_ok(node, "PUT", "vms/web01/start-order/db", {"delay_s": 5})
    call_ok(node, "POST", "device-mappings", {"name": "gpu", "hardware_id": "10de:2235"})
    call_ok(node, "POST", "ssh-keys", {"public_key": SSH_KEY})
    ports = {"first_port": 12_000, "last_port": 12_999, "per_vm": 4, "address": "nat.example.org"}
    call_ok(node, "POST", "port-offers", ports)
    call_ok(node, "POST", "plans/small/contents", {"snapshots": 3, "backups": 2})
    call_ok(node, "POST", "vms/planned/order", {"extra_backups": 1, "extra_traffic_gb": 500})
    call_ok(node, "PATCH", "portal/default-quota", {"vms": 3})
    call_ok(node, "POST", "customers/acme/language", {"language": "tr"})
    call_ok(node, "PATCH", "balance", {"hours": "22:00-06:00", "time_zone": "Europe/Istanbul"})
    call_ok(node, "POST", "backup-deletion", {"keep": "off", "admin_only": True})


def disk_text(label: str, mib: int) -> str:
    """Return a text that takes little room, although no two of its blocks of 4 KiB are equal."""
    return "".join(f"{label} {number} ".ljust(4096, ".") for number in range(mib * MIB // 4096))


def write_guest(node: Node, vm: str, disks: tuple[str, str], firmware: str) -> None:
    """Write to the disks, the UEFI variables and the TPM of a VM, as its guest would."""
    paths = [str(node.root / disk["path"].lstrip("/")) for disk in call_ok(node, "GET", f"vms/{vm}", None)["disks"]]
    with host_of(node).edit("contents") as contents:
        contents.update(zip(paths, disks, strict=True))
    for section in ("uefi_variables", "tpms"):
        with host_of(node).edit(section) as entries:
            entries[vm] = f"{section} {firmware}"


def back_up_vm(node: Node, share: Path, name: str) -> list[Any]:
    """Make a full backup of a new VM, and one of its changes. Return each with what the VM had at that time."""
    share.mkdir()
    call_ok(node, "POST", "backup-destinations", {"name": "nas", "kind": "local", "path": str(share)})
    call_ok(node, "POST", "backup-policies", {"name": "leap-day", "tags": ["prod"], "cron": "0 3 29 2 *"} | NOT_RUN)
    vm = run_operation(node, "vms", SAVED_VM | {"name": name})["vm"]
    run_operation(node, f"vms/{vm}/disks", {"size_gb": 1})
    system, data = disk_text(f"system of {name}", 3), disk_text("data", 1)
    changed = f"{system[:MIB]}changed{system[MIB + 7 :]}"
    backups = []
    for disks, firmware in (((system, data), "first"), ((changed, data + disk_text("more", 1)), "second")):
        write_guest(node, vm, disks, firmware)
        backup = run_operation(node, f"vms/{vm}/backups", {})["backup"]
        backups.append({"answer": call_ok(node, "GET", f"vm-backups/{backup}", None), "state": saved_state(node, vm)})
    assert [backup["answer"]["read_bytes"] for backup in backups] == [4 * MIB, 2 * MIB]
    write_guest(node, vm, ("written after the backups", "this, too"), "third")
    run_operation(node, f"vms/{vm}/stop", {"force": True})
    return backups


def copy_backups(node: Node, directory: Path, backups: list[Any]) -> None:
    """Copy all backups to a second destination, and add its ``copy`` to each of these."""
    directory.mkdir()
    call_ok(node, "POST", "backup-destinations", {"name": "usb", "kind": "local", "path": str(directory)})
    run_operation(node, "backup-destinations/nas/copy", {"to": "usb"})
    copies = call_ok(node, "GET", "vm-backups?filter=destination=usb", None)["items"]
    for backup, copy in zip(backups, reversed(copies), strict=True):
        backup["copy"] = call_ok(node, "GET", f"vm-backups/{copy['id']}", None)
        assert backup["copy"]["taken_at"] == backup["answer"]["taken_at"]


def become_second_site(node: Node, directory: Path, prefix: list[str]) -> list[Any]:
    """Let another cluster back up a VM, and the node find and test these backups. Return them."""
    (root := node.root.with_name("other")).mkdir()
    with Node(root, prefix=prefix) as other:
        add_image(other)
        backups = back_up_vm(other, directory, "branch")
        call_ok(node, "POST", "backup-keys", {"recovery_key": recovery_key(other)})
    destination = {"name": "first-site", "kind": "local", "path": str(directory), "read_only": True}
    call_ok(node, "POST", "backup-destinations", destination)
    call_ok(node, "POST", "backup-sites/first-site", {"networks": ["default=plain"], "pools": ["default=fast"]})
    node.wait_for("/v1/backup-site-vms", lambda vms: [vm["restore_test"] for vm in vms["items"]] == ["passed"])
    node.wait_for("/v1/vms", lambda vms: not any(vm["name"].startswith("restore-test") for vm in vms["items"]))
    node.wait_for("/v1/operations?filter=state=running", lambda operations: not operations["items"])
    call_ok(node, "POST", "backup-sites/first-site", {"restore_test": "off"})  # a later test would replace the result
    return backups


def add_image(node: Node) -> None:
    node.ready()
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    node.wait_for("/v1/images", lambda images: images["items"] and images["items"][0]["state"] == "ready")


def create_objects(node: Node) -> None:
    """Create an object of every kind."""
    add_image(node)
    for network in (OFFICE_NETWORK, {"name": "plain", "bridge": "br0"}, NAT_NETWORK):
        call_ok(node, "POST", "networks", network)
    call_ok(node, "POST", "pools", {"name": "fast", "path": "/srv/fast"})
    call_ok(node, "POST", "vms", WEB_VM)
    for name in ("db", "mail", "off", "gone"):
        call_ok(node, "POST", "vms", {"name": name, "image": "tiny"})
    node.wait_for("/v1/vms", lambda vms: [vm["state"] for vm in vms["items"]] == ["running"] * 5)
    for name in ("off", "gone"):
        call_ok(node, "POST", f"vms/{name}/stop", {"force": True})
        node.wait_for(f"/v1/vms/{name}", lambda vm: vm["state"] == "stopped")
    call_ok(node, "DELETE", "vms/gone", {})
    node.wait_for("/v1/vms", lambda vms: len(vms["items"]) == 4)
    call_ok(node, "POST", f"vms/{add_unmanaged_domain(node)}/adopt", {"name": "legacy"})
    node.wait_for("/v1/vms", lambda vms: len(vms["items"]) == 5)
    create_objects_of_level_2(node)
    create_objects_of_level_3(node)
    create_objects_of_level_4(node)
    call_ok(node, "POST", "users", ADA | {"role": "operator", "must_change": False})
    call_ok(node, "POST", "tokens", {"name": "billing", "role": "viewer"})
    call_ok(node, "POST", "center/promote", CENTER)
    call_ok(node, "POST", "retention", {"event_days": 36_500, "operation_days": 36_500})
    call_ok(node, "POST", "membership/tokens", {})


def _without_owner(file: tarfile.TarInfo) -> tarfile.TarInfo | None:
    file.uid, file.gid, file.uname, file.gname = 0, 0, "", ""
    return None if file.name.endswith(".lock") else file


def _store(folder: str, directories: list[Path], facts: Any) -> None:
    """Store directories without their sockets and locks, and the facts that belong to them."""
    (GOLDEN / folder).mkdir(exist_ok=True)
    text = json.dumps(facts, indent=1, ensure_ascii=False, sort_keys=True)
    (GOLDEN / folder / f"{PREVIOUS.version}.json").write_text(text, encoding="utf-8")
    with tarfile.open(GOLDEN / folder / f"{PREVIOUS.version}.tar.xz", "w:xz", preset=9) as archive:
        for directory in directories:
            archive.add(directory, directory.name, filter=_without_owner)


def store_data_and_backups(root: Path, prefix: list[str]) -> None:
    share, copies, first_site = destinations = [root / name for name in ("share", "copies", "first-site")]
    with Node(root, prefix=prefix, **HOST) as node:
        create_objects(node)
        assert node.call("GET", "/v1/health")["version"] == PREVIOUS.version
        backups: Any = {"vm_backups": back_up_vm(node, share, "shop"), "key": recovery_key(node)}
        copy_backups(node, copies, backups["vm_backups"])
        backups["other_site"] = become_second_site(node, first_site, prefix)
        call_ok(node, "POST", "nodes/h1/cordon", {})
        backups["archive"] = run_operation(node, "backups", {"destination": "nas"})["name"]
        answers = {f"/v1/{path}": call_ok(node, "GET", path, None) for path in RECORDED_PATHS}
    shutil.copy(host_of(node).storage.path, root / FAKE_STORAGE)
    _store("data", [root / "var"], answers)
    _store("backups", destinations, backups)


def store_interface(prefix: list[str]) -> None:
    for folder, module in (("interface", public_interface), ("command-lines", command_lines)):
        listed = subprocess.run([*prefix, sys.executable, "-P", module.__file__], stdout=subprocess.PIPE, check=True)
        (GOLDEN / f"{folder}/{PREVIOUS.version}.json.xz").write_bytes(lzma.compress(listed.stdout))


def main() -> int:
    """Store all files of the release, unless that was done before."""
    if f"/{PREVIOUS.version}." in CHECKSUMS.read_text():
        sys.exit(f"The files of release {PREVIOUS.version} exist, and never change.")
    root = recorded_root(PREVIOUS.version)
    root.parent.mkdir()
    root.mkdir()
    try:
        with tempfile.TemporaryDirectory() as directory:
            unpack_source(PREVIOUS, source := Path(directory, "source"))
            store_interface(prefix_for(source))
            store_data_and_backups(root, prefix_for(source))
    finally:
        shutil.rmtree(root.parent)
    with CHECKSUMS.open("a") as checksums:
        for file in files_of_release(PREVIOUS.version):
            checksums.write(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.relative_to(GOLDEN)}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
