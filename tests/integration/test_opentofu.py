"""OpenTofu and the provider restapi use the module with a node on a fake host. `make soak` installs both."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.automation_node import AutomationNode, run_automation_node
from tests.support.node_processes import REPO

pytestmark = pytest.mark.soak

PROGRAMS = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "girginosvm/opentofu")


class Tofu:
    """A copy of the example in ``home``."""

    def __init__(self, home: Path, node: AutomationNode) -> None:
        self.folder = shutil.copytree(REPO / "integrations/opentofu", home / "opentofu") / "example"
        self._token, self._variables = node.token, {}
        self.environment = {
            "HOME": str(home),
            "TF_CLI_ARGS": "-no-color",
            "REST_API_URI": node.url,
            "REST_API_BEARER": node.token,
            "REST_API_ROOT_CA_FILE": node.ca,
        }
        # conda-forge files the provider under another name than the registry does.
        [provider] = PROGRAMS.glob("plugins/*/*/restapi/*/*")
        link = home / "plugins/registry.opentofu.org/mastercard/restapi" / provider.parent.name / provider.name
        link.mkdir(parents=True)
        for program in provider.iterdir():
            (link / program.name).symlink_to(program)
        self.run("init", f"-plugin-dir={home / 'plugins'}")

    def run(self, *arguments: str, code: int = 0) -> str:
        """Run OpenTofu, and return its output in one line."""
        command = [PROGRAMS / "bin/tofu", *arguments]
        ended = subprocess.run(
            command, cwd=self.folder, env=self.environment, input="", capture_output=True, text=True, check=False
        )
        output = ended.stdout + ended.stderr
        assert ended.returncode == code, output[-3000:]
        assert self._token not in output
        return " ".join(output.split())

    def apply(self, *arguments: str, code: int = 0, **variables: Any) -> str:
        """Change variables of the module, and apply."""
        self._variables |= variables
        (self.folder / "override.tf.json").write_text(json.dumps({"module": {"web": self._variables}}))
        return self.run("apply", "-auto-approve", *arguments, code=code)

    def has_empty_plan(self) -> bool:
        return "No changes." in self.run("plan", "-detailed-exitcode")


@pytest.fixture
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AutomationNode]:
    with run_automation_node(tmp_path_factory.mktemp("node")) as running:
        yield running


@pytest.fixture
def tofu(node: AutomationNode, tmp_path: Path) -> Tofu:
    return Tofu(tmp_path, node)


def test_vm_is_created_changed_in_place_and_destroyed(tofu: Tofu, node: AutomationNode) -> None:
    tofu.run("fmt", "-check", "-diff", "-recursive", "..")
    assert "private-word" not in tofu.apply(user_data="#!/bin/sh\necho private-word\n")
    created = node.vm("web01")
    assert (created["state"], created["vcpu"], created["disk_gb"]) == ("running", 2, 20)
    assert json.loads(tofu.run("output", "-json", "addresses")) == created["addresses"]
    assert node.token not in (tofu.folder / "terraform.tfstate").read_text()
    assert tofu.has_empty_plan()

    changes = {"name": "shop", "vcpu": 4, "disk_gb": 21, "tags": ["a", "b"], "notes": 'Şube <"1">\r\n'}
    assert "0 added, 3 changed, 0 destroyed" in tofu.apply(running=False, **changes)
    assert node.vm(created["id"]).items() >= (changes | {"state": "stopped"}).items()
    assert tofu.has_empty_plan()

    namesake = node.create_vm("web01")
    tofu.apply("-destroy")
    assert [vm["id"] for vm in node.call("GET", "/v1/vms")["items"]] == [namesake]
    assert node.has_disk_of(created)


def test_drift_is_corrected_but_a_deleted_vm_is_not_replaced(tofu: Tofu, node: AutomationNode) -> None:
    tofu.apply(project="my shop")
    vm = node.change("POST", "/v1/vms/web01/settings", name="other", vcpu=1, notes="by hand")["vm"]
    node.change("POST", f"/v1/vms/{vm}/stop")
    assert "vcpu = 1 -> 2" in tofu.apply()
    assert node.vm(vm).items() >= {"name": "web01", "vcpu": 2, "state": "running", "notes": "by hand"}.items()
    assert tofu.has_empty_plan()

    node.change("DELETE", f"/v1/vms/{vm}", force=True)
    assert "VM web01 no longer exists" in tofu.apply(code=1)
    tofu.run("state", "rm", "module.web")
    tofu.apply()
    assert node.vm("web01")["state"] == "running"


def test_vm_is_replaced_and_purged_only_on_request(tofu: Tofu, node: AutomationNode) -> None:
    tofu.apply()
    tofu.apply(purge_on_destroy=True)
    old = node.vm("web01")
    assert "this cannot change: firewall, user_data" in tofu.apply(
        firewall="db", user_data="#!/bin/sh\n", vcpu=1, code=1
    )
    assert node.vm("web01") == old
    tofu.apply("-replace=module.web.restapi_object.vm")
    assert node.vm("web01")["id"] != old["id"]
    assert not node.has_disk_of(old)
    assert tofu.has_empty_plan()


def test_refusals_of_the_api_are_shown_and_can_be_corrected(tofu: Tofu, node: AutomationNode) -> None:
    existing = node.create_vm("web01")
    assert "already has a VM named web01" in tofu.apply(code=1)
    assert "image-missing" in tofu.apply(name="shop", image="none", code=1)
    tofu.apply(image="debian-12", delete_protection=True)
    for _ in range(2):
        assert "cannot be made smaller" in tofu.apply(disk_gb=10, code=1)
    assert "body-invalid" in tofu.apply(disk_gb=20, vcpu=0, code=1)
    assert "protected against deletion" in tofu.apply("-destroy", vcpu=2, code=1)
    assert node.vm("shop")["state"] == "running"
    tofu.apply(delete_protection=False)
    tofu.apply("-destroy")
    assert [vm["id"] for vm in node.call("GET", "/v1/vms")["items"]] == [existing]

    del tofu.environment["REST_API_ROOT_CA_FILE"]
    assert "unknown authority" in tofu.apply(code=1)


def test_protection_is_asked_for_and_ended(tofu: Tofu, node: AutomationNode) -> None:
    for is_wanted in (True, False):
        tofu.apply(protect=is_wanted)
        assert node.vm("web01")["protect"] is is_wanted
        assert tofu.has_empty_plan()


def test_failure_of_the_host_fails_the_apply_and_keeps_the_vm(tofu: Tofu, node: AutomationNode) -> None:
    node.host.fail("domains.start", "disk-full", "no space left", times=100)
    assert "VM web01 is not running" in tofu.apply(disk_gb=None, code=1)
    vm = node.vm("web01")["id"]
    with node.host.edit("faults") as faults:
        faults.clear()
    tofu.apply()
    tofu.apply(disk_gb=20)
    node.host.fail("devices.grow_disk", "disk-full", "no space left")
    assert "was not enlarged" in tofu.apply(disk_gb=21, code=1)
    tofu.apply()
    assert (node.vm(vm)["state"], node.vm(vm)["disk_gb"]) == ("running", 21)


def test_creation_that_outlasts_the_wait_is_completed_later(tofu: Tofu, node: AutomationNode) -> None:
    short_wait = tofu.folder / "wait_override.tf"
    short_wait.write_text('provider "restapi" { headers = { Prefer = "wait=1" } }')
    node.host.delay("volumes.ensure", 15_000)
    tofu.apply(code=1)
    node.host.delay("volumes.ensure", 0)
    vm = node.wait_for("/v1/vms/web01", lambda each: each["state"] == "running")
    short_wait.unlink()
    tofu.apply()
    assert node.vm("web01")["id"] == vm["id"]
    assert tofu.has_empty_plan()


def test_windows_vm_gets_its_devices(tofu: Tofu, node: AutomationNode) -> None:
    devices = {"os": "windows", "disk_bus": "virtio", "nic_model": "e1000e"}
    tofu.apply(**devices)
    assert node.vm("web01").items() >= devices.items()
    assert tofu.has_empty_plan()
