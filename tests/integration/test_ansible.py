"""ansible-core builds and installs the collection, and uses it with a node on a fake host."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from tests.support.ansible_controller import COLLECTION, Controller, task
from tests.support.automation_node import AutomationNode, run_automation_node
from tests.support.node_processes import REPO, create_qcow2

PLUGIN = {"plugin": "girginosvm.cluster.vms"}
NEW = {"image": "debian-12", "memory_mb": 128}
TEMPLATE = "{{ 6 * 7 }}"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AutomationNode]:
    with run_automation_node(tmp_path_factory.mktemp("node")) as running:
        yield running


@pytest.fixture(scope="module")
def ansible(node: AutomationNode, tmp_path_factory: pytest.TempPathFactory) -> Controller:
    return Controller(tmp_path_factory.mktemp("ansible"), node)


def outcomes(results: list[Any]) -> list[str]:
    return [
        result.get("code", result) if result["failed"] else "changed" if result["changed"] else "ok"
        for result in results
    ]


def converge(ansible: Controller, module: str, **options: Any) -> Any:
    """Check that check mode predicts a change without making it, and that a second run changes nothing."""
    results = ansible.play(task(module, check=True, **options), task(module, **options), task(module, **options))
    assert outcomes(results) == ["changed", "changed", "ok"], results
    assert results[0]["diff"] == results[1]["diff"]
    return results[1]


def test_versions_agree() -> None:
    version = yaml.safe_load((COLLECTION / "galaxy.yml").read_text())["version"]
    assert f'\nversion = "{version}"\n' in (REPO / "pyproject.toml").read_text()


def test_vm_is_created_and_changed_in_place(ansible: Controller, node: AutomationNode) -> None:
    first = {"tags": ["b", "a"], "notes": "Şube\r\n", "disk_gb": 2, "disk_iops": 500, "password": "correct horse"}
    created = converge(ansible, "vm", name="shop", why="sipariş 7", cpu_model="Host", **NEW, **first)["vm"]
    assert "correct horse" not in ansible.output
    assert (created["state"], created["limits"]["disk_iops"]) == ("running", 500)
    assert {operation["why"] for operation in created["operations"]} == {"sipariş 7"}

    second = {"vcpu": 2, "disk_gb": 3, "tpm": True, "state": "stopped"}
    changed = converge(ansible, "vm", name="shop", image="other", tags=["a", "b"], **second)
    assert changed["diff"] == {"before": {"vcpu": 1, "disk_gb": 2, "tpm": False, "state": "running"}, "after": second}
    assert "does not get the image other" in ansible.output
    assert node.vm("shop").items() >= (second | {"id": created["id"], "notes": created["notes"]}).items()


def test_image_that_a_later_pull_has_renamed_gives_no_warning(ansible: Controller, node: AutomationNode) -> None:
    node.upload_image("rocky-9-20270115-2", create_qcow2(node.root / "old.qcow2"))
    node.change("POST", "/v1/vms", name="old", image="rocky-9-20270115-2", memory_mb=64)
    ansible.play(task("vm", name="old", image="rocky-9"), task("vm", name="old", image="rocky"))
    assert re.findall(r"does not get the image ([\w-]+)", ansible.output)[:1] == ["rocky"]


def test_deletion_takes_only_what_the_task_names(ansible: Controller, node: AutomationNode) -> None:
    kept, purged, other = map(node.vm, [*map(node.create_vm, ["kept", "purged"]), node.create_vm("kept", project="b")])
    results = ansible.play(
        task("vm", name="kept", state="absent"),
        task("vm", name="kept", state="absent", force=True),
        task("vm", name="kept", state="absent", force=True),
        task("vm", name="purged", state="absent", force=True, purge=True),
    )
    assert outcomes(results) == ["vm-running", "changed", "ok", "changed"]
    refusal = node.call("DELETE", f"/v1/vms/{other['id']}", {})
    assert results[0]["msg"] == f"{refusal['detail']} (vm-running); hint: {refusal['hint']}"
    assert [node.has_disk_of(vm) for vm in (kept, purged, other)] == [True, False, True]


def test_snapshot_and_firewall_are_made_once(ansible: Controller, node: AutomationNode) -> None:
    node.create_vm("db")
    snapshot = converge(ansible, "snapshot", vm="db", name="before", memory=True)["snapshot"]
    assert node.call("GET", "/v1/vms/db/snapshots")["items"] == [snapshot | {"consistency": "memory"}]

    rules = [{"protocol": "TCP", "ports": [443, 80], "source": "192.0.2.8 - 192.0.2.11, 2001:DB8::1/128"}]
    assert converge(ansible, "firewall", vm="db", rules=rules)["firewall"]["state"] == "active"
    verdicts = [node.call("GET", f"/v1/vms/db/firewall/test?remote=192.0.2.{last}&port=80") for last in (11, 12)]
    assert [verdict["passes"] for verdict in verdicts] == [True, False]


def test_inventory_has_all_pages_and_keeps_text_as_text(ansible: Controller, node: AutomationNode) -> None:
    node.create_vm("app", tags=["listed", "env:prod"], external_id=TEMPLATE)
    node.create_vm("app", tags=["listed"], project="acme", start=False, vcpu=2)
    odd = [node.create_vm("localhost", tags=["listed"]), node.create_vm("app", tags=["listed"], project=TEMPLATE)]
    node.create_vm("unlisted")
    constructed = {
        "strict": True,
        "groups": {"large": "girginosvm_vcpu > 1"},
        "keyed_groups": [{"key": "girginosvm_image", "prefix": "image"}],
        "compose": {"order": "girginosvm_external_id | lower", "orders": "[girginosvm_external_id ~ '']"},
    }
    file = ansible.write("girginosvm.yml", PLUGIN | {"filter": "tags=listed", "page_size": 3} | constructed)
    shown = {"debug": {"msg": "{{ [groups, ansible_host, girginosvm_external_id, order, orders[0]] }}"}}
    groups, address, *texts = ansible.play(shown, inventory=file, host="app")[0]["msg"]
    assert texts == [TEMPLATE] * 3
    assert [address] == node.vm("default%2Fapp")["addresses"]
    assert set(groups["girginosvm"]) == {"app", "app.acme", *odd}
    assert groups["girginosvm"] == groups["node_host_1"] == groups["image_debian_12"]
    assert groups["project_acme"] == groups["state_stopped"] == groups["large"] == ["app.acme"]
    assert groups["tag_env_prod"] == ["app"]
    assert "--unlisted" in ansible.run("ansible-inventory", "--graph", "-i", ansible.write(file, PLUGIN))


@pytest.mark.soak
def test_inventory_file_takes_its_options_from_lookups(ansible: Controller, node: AutomationNode) -> None:
    node.create_vm("found", tags=["looked-up"])
    token = node.change("POST", "/v1/tokens", name="lookup", role="viewer")["token"]
    options = {"api_url": node.url, "api_token": token, "api_ca": node.ca, "filter": "tags=looked-up"}
    for name, value in options.items():
        (ansible.home / name).write_text(f"{value}\n")
    lookups = {name: f"{{{{ lookup('ansible.builtin.file', '{ansible.home / name}') }}}}" for name in options}
    listed = ansible.run("ansible-inventory", "--list", "-i", ansible.write("girginosvm.yml", PLUGIN | lookups))
    assert json.loads(listed)["tag_looked_up"]["hosts"] == list(json.loads(listed)["_meta"]["hostvars"]) == ["found"]
    assert token not in ansible.output


@pytest.mark.soak
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"filters": "tags=a"}, "unknown option filters"),
        ({"filter": "colour=red"}, "colour"),
        ({"filter": "{{ lookup('ansible.builtin.env', 'UNSET') }}"}, "the template of filter gives no value"),
    ],
)
def test_inventory_with_a_wrong_filter_fails(ansible: Controller, options: dict[str, str], message: str) -> None:
    ansible.run("ansible-inventory", "--list", "-i", ansible.write("girginosvm.yml", PLUGIN | options), fails=True)
    assert message in " ".join(ansible.output.split())


@pytest.mark.soak
def test_ansible_doc_has_each_option_and_its_examples_run(ansible: Controller) -> None:
    names = [f"girginosvm.cluster.{name}" for name in ("vm", "snapshot", "firewall")]
    pages = json.loads(ansible.run("ansible-doc", "--json", *names))
    create, delete, *others = (each for name in names for each in yaml.safe_load(pages[name]["examples"]))
    checks = [each | {"check_mode": True} for each in (create, *others)]
    assert outcomes(ansible.play(*checks, create, *others, delete)) == ["changed"] * 7

    required = [{"name": "a"}, {"vm": "a", "name": "a"}, {"vm": "a"}]
    refusals = ansible.play(*({name: each | {"colour": 1}} for name, each in zip(names, required, strict=True)))
    for name, refusal in zip(names, refusals, strict=True):
        assert set(re.findall(r"\w+", refusal["msg"].partition("include:")[2])) == set(pages[name]["doc"]["options"])
    assert "keyed_groups" in ansible.run("ansible-doc", "-t", "inventory", PLUGIN["plugin"])


@pytest.mark.soak
def test_examples_of_the_manual_run(ansible: Controller, node: AutomationNode) -> None:
    blocks = re.findall(r"```yaml\n(.*?)```", (REPO / "docs/automate/ansible.md").read_text(), re.DOTALL)
    playbook, inventory = map(yaml.safe_load, blocks)
    command = ("ansible-playbook", "-c", "local", "-i", "localhost,", ansible.write("manual.yml", playbook))
    assert "changed=3" in ansible.run(*command)
    assert "changed=0" in ansible.run(*command)
    inventory["api_token"] = node.change("POST", "/v1/tokens", name="inventory", role="viewer")["token"]
    listed = json.loads(ansible.run("ansible-inventory", "--list", "-i", ansible.write("girginosvm.yml", inventory)))
    assert listed["tag_web"]["hosts"] == ["web01.shop"]


@pytest.mark.soak
def test_vm_is_started_and_rebooted_only_on_request(ansible: Controller, node: AutomationNode) -> None:
    results = ansible.play(
        task("vm", name="mail", state="stopped", **NEW),
        task("vm", name="mail"),
        task("vm", name="mail", state="started"),
        task("vm", name="mail", memory_mb=64),
    )
    assert outcomes(results) == ["changed", "ok", "changed", "changed"]
    assert node.vm("mail")["running_memory_mb"] == 128
    assert not converge(ansible, "vm", name="mail", reboot_if_needed=True)["vm"]["restart_needed"]


@pytest.mark.soak
def test_new_plan_keeps_the_limit_of_the_task(ansible: Controller, node: AutomationNode) -> None:
    node.change("POST", f"/v1/vms/{node.create_vm('planned')}/settings", disk_iops=700)
    node.change("POST", "/v1/plans", name="little", vcpu=2, memory_mb=64, disk_gb=1)
    vm = converge(ansible, "vm", name="planned", plan="little", disk_iops=700)["vm"]
    assert (vm["vcpu"], vm["limits"]["disk_iops"]) == (2, 700)


@pytest.mark.soak
def test_protection_is_asked_for_and_ended(ansible: Controller, node: AutomationNode) -> None:
    assert converge(ansible, "vm", name="important", protect=True, **NEW)["vm"]["protect"]
    assert not converge(ansible, "vm", name="important", protect=False)["vm"]["protect"]


@pytest.mark.soak
def test_wrong_tasks_change_nothing(ansible: Controller, node: AutomationNode) -> None:
    node.change("POST", f"/v1/vms/{node.create_vm('safe', disk_gb=2)}/settings", delete_protection=True)
    before = node.vm("safe")
    cases = [
        ("disk-too-small", task("vm", name="safe", state="stopped", disk_gb=1)),
        ("vm-delete-protected", task("vm", name="safe", state="absent", force=True, delete_protection=False)),
        ("ok", task("vm", name=before["id"][:13], state="absent", force=True)),
        ("option-invalid", task("vm", name="", state="absent")),
        ("vm-missing", task("vm", name="none")),
        ("vm-missing", task("snapshot", vm="none", name="a")),
        ("option-invalid", task("snapshot", vm="safe", name="")),
        ("snapshot-missing", task("snapshot", vm="safe", name="a", state="reverted")),
        ("option-invalid", task("firewall", vm="safe", rules=None)),
        ("rules-invalid", task("firewall", vm="safe", rules=[{"protocol": "tcp", "source": None}])),
        ("group-missing", task("firewall", vm="safe", rules=[], groups=["none"])),
        ("certificate-untrusted", task("vm", name="safe", api_ca="", api_token=node.token)),
    ]
    assert outcomes(ansible.play(*(each for _, each in cases))) == [code for code, _ in cases]
    assert node.vm("safe") == before


@pytest.mark.soak
def test_snapshot_fails_with_its_host_and_is_reverted_and_deleted(ansible: Controller, node: AutomationNode) -> None:
    node.create_vm("wiki")
    node.host.fail("snapshots.create", "disk-full", "no space left")
    results = ansible.play(
        *(task("snapshot", vm="wiki", name="a", state=s) for s in ("present", "present", "reverted"))
    )
    assert outcomes(results) == ["disk-full", "changed", "changed"]
    assert "no space left" in results[0]["msg"]
    assert "vm.revert" in [operation["kind"] for operation in node.vm("wiki")["operations"]]
    converge(ansible, "snapshot", vm="wiki", name="a", state="absent")
    assert node.vm("wiki")["snapshots"] == 0


@pytest.mark.soak
def test_second_run_waits_for_a_slow_creation_and_reports_a_failed_one(
    ansible: Controller, node: AutomationNode
) -> None:
    node.host.delay("volumes.ensure", 8000)
    results = ansible.play(task("vm", name="slow", wait_timeout=0, **NEW), task("vm", name="slow", **NEW))
    node.host.delay("volumes.ensure", 0)
    assert outcomes(results) == ["still-running", "ok"]
    assert results[1]["vm"]["state"] == "running"

    node.host.fail("volumes.ensure", "disk-full", "no space left", times=100)
    results = ansible.play(*[task("vm", name="broken", **NEW)] * 2)
    with node.host.edit("faults") as faults:
        faults.clear()
    assert outcomes(results) == ["disk-full"] * 2


@pytest.mark.soak
def test_firewall_is_confirmed_only_while_it_is_in_force(ansible: Controller, node: AutomationNode) -> None:
    path = f"/v1/vms/{node.create_vm('gate')}/firewall"
    assert converge(ansible, "firewall", vm="gate", preset="web", confirm_within="10m")["firewall"]["confirm_by"]
    assert not converge(ansible, "firewall", vm="gate", preset="web", confirm=True)["firewall"]["confirm_by"]
    node.change("POST", f"{path}/preset", name="locked", confirm_within="1s")
    node.wait_for(path, lambda firewall: firewall["preset"] == "web")
    assert outcomes(ansible.play(task("firewall", vm="gate", preset="locked", confirm=True))) == ["nothing-to-confirm"]
    assert node.call("GET", path)["preset"] == "web"


@pytest.mark.soak
def test_windows_vm_gets_its_devices(ansible: Controller) -> None:
    vm = converge(ansible, "vm", name="win", os="windows", disk_bus="sata", nic_model="e1000e", **NEW)["vm"]
    assert (vm["os"], vm["disk_bus"], vm["nic_model"]) == ("windows", "sata", "e1000e")
    vm = converge(ansible, "vm", name="win", os="windows", disk_bus="virtio", state="stopped")["vm"]
    assert (vm["os"], vm["disk_bus"], vm["nic_model"]) == ("windows", "virtio", "e1000e")
