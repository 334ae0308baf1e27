"""The scripts that cloud-init runs at every boot, on a directory that stands for the guest's disk."""

from __future__ import annotations

import os
import subprocess
from email import message_from_bytes
from pathlib import Path

import pytest
import yaml

from girginosvm.core.host.host_types import SeedSpec
from girginosvm.hypervisor.cloud_init_iso import seed_files

VM, OTHER = "0b9f4c1e-0000-4000-8000-000000000001", "7c1d2a3b-0000-4000-8000-000000000002"
MARKERS = {"config_ssh", "config_scripts_user", "config_runcmd", "config_set_hostname"}


def seed(**fields) -> dict[str, bytes]:
    return seed_files(SeedSpec(machine=VM, hostname="web02", path="", **fields))


def parts(files: dict[str, bytes]) -> list[str]:
    return [part.get_payload(decode=True).decode() for part in message_from_bytes(files["user-data"]).get_payload()]


def boot(root: Path, script: str, instance: str, earlier: tuple[str, ...]) -> set[str]:
    """Run a script as cloud-init does, on a disk that has had ``earlier`` instances. Returns the instance's markers."""
    instances = root / "var/lib/cloud/instances"
    for name in {instance, *earlier}:
        (instances / name / "sem").mkdir(parents=True)
        for marker in MARKERS if name in earlier else ():
            (instances / name / "sem" / marker).touch()
    hook, systemctl = instances / instance / "boothooks/part-001", root / "bin/systemctl"
    for program, text in ((hook, script.removeprefix("#cloud-boothook\n")), (systemctl, "#!/bin/sh\n")):
        program.parent.mkdir()
        program.write_text(text)
        program.chmod(0o700)
    done = subprocess.run([hook], env={"PATH": f"{root}/bin:{os.defpath}"}, capture_output=True, check=True)
    assert done.stderr == b""
    return {marker.name for marker in (instances / instance / "sem").iterdir()}


@pytest.mark.parametrize(
    ("earlier", "skipped"),
    [
        pytest.param((VM,), {"config_ssh", "config_scripts_user"}, id="has booted"),
        pytest.param((f"{VM}-1",), {"config_ssh", "config_scripts_user"}, id="has booted after a rebuild"),
        pytest.param((), set(), id="new, rebuilt, or reverted to before the first boot"),
        pytest.param((OTHER, f"{OTHER}-2"), set(), id="clone before its first boot"),
    ],
)
def test_network_reset_skips_only_what_was_done_on_this_disk(tmp_path, earlier, skipped):
    hook, user, own = parts(seed(instance=2, network_only=True, ssh_keys=("KEY",), user_data="#!/bin/sh\ntrue\n"))
    assert (user, yaml.safe_load(own)["ssh_authorized_keys"]) == ("#!/bin/sh\ntrue\n", ["KEY"])
    assert boot(tmp_path, hook, f"{VM}-2", earlier) == skipped


@pytest.mark.parametrize(
    ("instance", "earlier", "is_renewed"),
    [
        pytest.param(VM, (OTHER,), True, id="clone"),
        pytest.param(f"{VM}-1", (f"{OTHER}-3",), True, id="clone with a reset before its first boot"),
        pytest.param(VM, (OTHER, VM), False, id="clone at a later boot"),
        pytest.param(f"{VM}-1", (OTHER, VM), False, id="clone with a later reset"),
        pytest.param(VM, (), False, id="new VM"),
    ],
)
def test_machine_id_is_renewed_at_the_first_boot_of_a_clone(tmp_path, instance, earlier, is_renewed):
    files = [tmp_path / "etc/machine-id", tmp_path / "var/lib/dbus/machine-id"]
    for file in files:
        file.parent.mkdir(parents=True)
        file.write_text("old\n")
    boot(tmp_path, seed()["vendor-data"].decode(), instance, earlier)
    assert {file.read_text() for file in files} == {VM.replace("-", "") + "\n" if is_renewed else "old\n"}


def test_clone_does_not_take_the_host_name_from_the_user_data_of_its_source():
    text = "#cloud-config\nhostname: web01\nfqdn: web01.example.org\n"
    assert yaml.safe_load(parts(seed(user_data=text, is_clone=True))[-1]) == {
        "hostname": "web02",
        "fqdn": "web02.example.org",
    }
    assert len(parts(seed(user_data=text))) == 2
