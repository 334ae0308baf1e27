"""The way back from the second site to the first, with the commands of the manual: real processes on fake hosts."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.integration.test_center_backup import listed, run_cli
from tests.support.center_archives import recovery_key, restore
from tests.support.node_cluster import StartNode
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.vm_pair import host_of, wait_for_end

POLICY = {"name": "nightly", "destination": "s3-prod", "all_vms": True, "center": True, "cron": "@yearly"}
NETWORK = {"bridge": "br0", "cidr": "203.0.113.0/24", "gateway": "203.0.113.1"}


class Manual:
    """Runs the blocks of the section in their order. Its buckets are directories."""

    def __init__(self, folder: Path) -> None:
        section = (REPO / "docs/backups/second-site.md").read_text().partition("\n## The way back\n")[2]
        self.folder, self.blocks = folder, re.findall(r"```sh\n(.*?)```", section.partition("\n## ")[0], re.DOTALL)

    def run_next(self, site: str, node: Node) -> str:
        block = self.blocks.pop(0)
        assert block.startswith(f"# {site} site"), block
        block = re.sub(r"create (\S+) --kind s3 .*\n.*\.secret", r"create \1 --kind local --path /root/\1", block)
        block = re.sub(r"(?m)^(girginosvm vm (delete|backup restore --all) .*)$", r"\1 --yes", block)
        block = block.replace("--all --center", "--all --center --cron @yearly --restore-test off")
        program = shlex.join([sys.executable, "-m", "girginosvm"])
        script = f'girginosvm() {{ {program} "$@" --root {node.root}; }}\n' + block.replace("/root/", f"{self.folder}/")
        command = ["bash", "-exo", "pipefail", "-c", script]
        done = subprocess.run(command, cwd=REPO, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


def finish(node: Node, method: str, path: str, /, **body: Any) -> None:
    answer = node.call_ok(method, path, body)
    assert not answer.get("operation") or wait_for_end(node, answer)["state"] == "done"


def run(node: Node, line: str) -> str:
    done = run_cli(node, *line.split())
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def add_first_destination(node: Node, folder: Path, **options: Any) -> None:
    (path := folder / "s3-prod").mkdir(exist_ok=True)
    finish(node, "POST", "/v1/backup-destinations", name="s3-prod", kind="local", path=str(path), **options)


def set_up_first_site(node: Node, folder: Path) -> None:
    add_first_destination(node, folder)
    node.call_ok("POST", "/v1/networks", {"name": "public", **NETWORK})
    node.call_ok("POST", "/v1/backup-policies", POLICY | {"restore_test": "off"})


def create_vm(node: Node, name: str, network: str) -> None:
    finish(node, "POST", "/v1/vms", name=name, image="tiny", memory_mb=64, network=network)


def disk_of(node: Node, name: str) -> str:
    return f"{node.root}{node.call('GET', f'/v1/vms/{name}')['disks'][0]['path']}"


def write(node: Node, text: str, *names: str) -> None:
    for name, path in [(name, disk_of(node, name)) for name in names]:
        with host_of(node).edit("contents") as contents:
            contents[path] = f"{name}: {text}"


def vms_of(node: Node) -> dict[str, tuple[str, list[str], str, str]]:
    """Return the ID, the addresses, the desired state and the data of each VM."""
    contents = node.host_state()["contents"]
    return {
        vm["name"]: (vm["id"], vm["addresses"], vm["desired"], contents.get(disk_of(node, vm["name"]), ""))
        for vm in node.call("GET", "/v1/vms")["items"]
    }


def wait_for_policy(node: Node) -> None:
    policy = node.wait_for("/v1/backup-policies/nightly", lambda policy: policy["state"] != "running")
    assert policy["last_result"] == "done"


def run_policy(node: Node) -> None:
    node.call_ok("POST", "/v1/backup-policies/nightly/run", {})
    wait_for_policy(node)


def wait_for_scan(node: Node) -> None:
    node.wait_for("/v1/operations?filter=state=running", lambda answer: not answer["items"])


@pytest.mark.parametrize("first_site", ["returns", "restored center", "new cluster"])
def test_vms_go_back_with_all_writes_and_the_second_site_can_take_them_over_again(
    start_node: StartNode, tmp_path: Path, first_site: str
) -> None:
    first, second, manual = start_node("first"), start_node("second"), Manual(tmp_path)
    image = create_qcow2(tmp_path / "tiny.qcow2")
    (tmp_path / "s3-dr").mkdir()
    for node in (first, second):
        node.ready().upload_image("tiny", image)
    set_up_first_site(first, tmp_path)
    for name in ("web", "spare", "ended"):
        create_vm(first, name, "public")
    finish(first, "POST", "/v1/vms/spare/stop", force=True)
    write(first, "before the failure", "web", "spare", "ended")
    run_policy(first)
    write(first, "in no backup", "web")
    key, old_disk = recovery_key(first), disk_of(first, "web")
    first.stop()

    second.call_ok("POST", "/v1/networks", {"name": "dr-public", **NETWORK})
    second.call_ok("POST", "/v1/backup-keys", {"recovery_key": key})
    add_first_destination(second, tmp_path, read_only=True)
    second.call_ok("POST", "/v1/backup-sites/s3-prod", {"networks": ["public=dr-public"], "restore_test": "off"})
    second.wait_for("/v1/backup-sites", lambda sites: sites["items"][0]["scanned_at"])
    run(second, "vm backup restore-all --destination s3-prod --start --yes")
    for _ in range(2):
        manual.run_next("second", second)
    wait_for_policy(second)
    ended, (address,) = vms_of(second)["ended"][:2]
    finish(second, "DELETE", "/v1/vms/ended", force=True, purge=True)
    finish(second, "POST", "/v1/vms", name="new", image="tiny", memory_mb=64, network="dr-public", address=address)
    run_policy(second)

    if first_site == "returns":
        first = start_node("first", again=True).ready()
        run_policy(first)  # its window opens before the operator has disabled it: the old data gets the newest backups
        manual.run_next("first", first)
        assert {vm[2] for vm in vms_of(first).values()} == {"off"}
    else:
        first = start_node("rebuilt").ready()
        del manual.blocks[0]
    if first_site == "restored center":
        add_first_destination(first, tmp_path)
        name = listed(first, "?destination=s3-prod")[0]["name"]
        restore(
            first, Path(first.call("POST", f"/v1/backups/{name}/download", {"destination": "s3-prod"})["path"]), key=key
        )
        finish(first, "POST", "/v1/backup-destinations/s3-prod/scan")
    elif first_site == "new cluster":
        set_up_first_site(first, tmp_path)
    manual.run_next("first", first)

    write(second, "the last write at the second site", "web", "new")
    moving = vms_of(second)
    assert {name: vm[2] for name, vm in moving.items()} == {"web": "on", "new": "on", "spare": "off"}
    manual.run_next("second", second)
    assert {vm[2] for vm in vms_of(second).values()} == {"off"}
    manual.run_next("first", first)
    assert vms_of(first) == moving
    if first_site == "returns":
        assert first.host_state()["contents"][old_disk] == "web: in no backup"
    elif first_site == "restored center":
        first.call_ok("POST", "/v1/cluster/restored", {"confirm": True})

    write(first, "at home again", "web", "new")
    manual.run_next("first", first)
    wait_for_policy(first)
    manual.run_next("second", second)
    if first_site == "new cluster":
        second.call_ok("POST", "/v1/backup-keys", {"recovery_key": recovery_key(first)})
    manual.run_next("second", second)
    assert manual.blocks == []
    if first_site != "returns":
        options = {"left_out": [ended]} | ({"other_lines": "use"} if first_site == "restored center" else {})
        second.call_ok("POST", "/v1/backup-sites/s3-prod", options)
    second.call_ok("POST", "/v1/backup-sites/s3-prod", {"restore_test": "off"})
    wait_for_scan(second)
    states = {vm["name"]: vm["state"] for vm in second.call("GET", "/v1/backup-site-vms")["items"]}
    assert {name for name, state in states.items() if state == "ready"} == set(moving), states

    # The first site reads of the deletions at the second site, and takes none of its VMs for deleted.
    at_home = vms_of(first)
    finish(first, "POST", "/v1/backup-destinations/s3-dr/scan")
    nothing = first.call("GET", "/v1/batches/restore/preview?destination=s3-dr&replace=true&only=web,new,spare")
    assert (nothing["code"], "--with-deleted" in nothing["hint"]) == ("vm-backup-missing", False), nothing
    first.stop()
    run(second, "vm backup restore-all --destination s3-prod --start --yes")
    assert vms_of(second) == at_home
