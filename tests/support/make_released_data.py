"""Stores a data directory of this release in ``tests/golden/data/``: ``python -m tests.support.make_released_data``.

Run it once for each release. ``tests/integration/test_released_data.py`` opens the result with every later release.
"""

from __future__ import annotations

import json
import shutil
import sys
import tarfile
from pathlib import Path
from typing import Any

from girginosvm import __version__
from tests.support.crash_cases import add_unmanaged_domain
from tests.support.node_processes import REPO, Node, create_qcow2

DATA = REPO / "tests/golden/data"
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
ADA = {"email": "ada@example.org", "password": "a long enough password", "role": "operator", "must_change": False}
CENTER = {"bind": "127.0.113.7:2997", "public_url": "https://center.example.org:2997"}


def call_ok(node: Node, method: str, path: str, body: Any) -> Any:
    answer = node.call(method, f"/v1/{path}", body)
    assert "code" not in answer, answer
    return answer


def run_operation(node: Node, path: str, body: Any) -> None:
    operation = call_ok(node, "POST", path, body)["operation"]
    ended = node.wait_for(f"/v1/operations/{operation}", lambda answer: answer["state"] != "running")
    assert ended["state"] == "done", ended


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


def create_objects(node: Node) -> None:
    """Create an object of every kind."""
    node.ready()
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    node.wait_for("/v1/images", lambda images: images["items"] and images["items"][0]["state"] == "ready")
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
    call_ok(node, "POST", "users", ADA)
    call_ok(node, "POST", "tokens", {"name": "billing", "role": "viewer"})
    call_ok(node, "POST", "center/promote", CENTER)
    call_ok(node, "POST", "nodes/h1/cordon", {})
    call_ok(node, "POST", "retention", {"event_days": 400})
    call_ok(node, "POST", "membership/tokens", {})


def main() -> int:
    """Store the directory without sockets and locks, and the REST answers that belong to it."""
    root = Path(f"/tmp/girginosvm-{__version__}")
    root.mkdir()
    node = Node(root, GIRGINOSVM_NODE_NAME="h1", GIRGINOSVM_ADDRESS="127.0.0.1", GIRGINOSVM_BIND="127.0.0.1")
    try:
        create_objects(node)
        answers = {f"/v1/{path}": node.call("GET", f"/v1/{path}") for path in RECORDED_PATHS}
        node.stop()
        DATA.mkdir(exist_ok=True)
        (DATA / f"{__version__}.json").write_text(json.dumps(answers, indent=1, ensure_ascii=False, sort_keys=True))
        with tarfile.open(DATA / f"{__version__}.tar.xz", "w:xz", preset=9) as archive:
            archive.add(root / "var", "var", filter=lambda file: None if file.name.endswith(".lock") else file)
    finally:
        node.stop()
        shutil.rmtree(root)
    return 0


if __name__ == "__main__":
    sys.exit(main())
