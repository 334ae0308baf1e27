"""The compiled package on a new Debian 13 with its defaults, with AppArmor enforcing and without a route out.

The tests build on each other.
"""

from __future__ import annotations

import faulthandler
import json
import time
from collections.abc import Iterator

import pytest

from tests.support.lab.ceph_guests import counting_image
from tests.support.lab.counting_vm import shown_counts
from tests.support.lab.namespaces import wait_until
from tests.support.lab.new_debian_bundle import compiled_bundle
from tests.support.lab.new_debian_host import TIMEOUT_S, NewDebianHost, new_debian_hosts

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]


@pytest.fixture(scope="module")
def host() -> Iterator[NewDebianHost]:
    faulthandler.cancel_dump_traceback_later()  # with empty caches, the system and the program are built first
    bundle = compiled_bundle()
    with new_debian_hosts() as (host,):
        print(host.install_bundle(bundle, "--mode=center").stderr)
        yield host


def wait_for_counts(host: NewDebianHost, name: str, more_than: int = 0) -> list[int]:
    """The values that the guest has written and shown. The first one is one more than its disk had."""
    log = f"/var/lib/girginosvm/serial/{host.call('GET', f'/v1/vms/{name}')['id']}.log"

    def counts() -> list[int] | None:
        time.sleep(2)
        shown = shown_counts(host.run("cat", log, check=False).stdout)
        return shown if len(shown) > more_than else None

    return wait_until(counts, TIMEOUT_S, f"writes of {name}")


def assert_confined(host: NewDebianHost, name: str) -> None:
    uuid = host.call("GET", f"/v1/vms/{name}")["id"]

    def find_qemu() -> str:
        time.sleep(2)
        return host.run("pgrep", "-f", f"^[^ ]*qemu-system.* -uuid {uuid}", check=False).stdout.strip()

    pid = wait_until(find_qemu, TIMEOUT_S, f"the QEMU of {name}")
    assert host.run("cat", f"/proc/{pid}/attr/apparmor/current").stdout == f"libvirt-{uuid} (enforce)\n"


def assert_no_denial(host: NewDebianHost, name: str) -> None:
    """Afterwards, cause a denial in the profile of this VM, to show that the journal would have had one."""
    assert host.denials() == []
    profile = "libvirt-" + host.call("GET", f"/v1/vms/{name}")["id"]
    assert "Permission denied" in host.run("aa-exec", "--profile", profile, "ls", "/srv", check=False).stderr

    def is_logged() -> bool:
        return any(f'profile="{profile}" name="/srv/"' in line for line in host.denials())

    wait_until(is_logged, 60, "the denial")


def test_installer_needs_no_route_out_and_changes_no_setting_of_libvirt_or_apparmor(host: NewDebianHost) -> None:
    assert host.run("sh", "-c", "ip -4 route show default; ip -6 route show default").stdout == ""
    assert host.run("dpkg-query", "--show", "--showformat=${Status}", "girginosvm").stdout == "install ok installed"
    assert host.run("head", "-c", "4", "/usr/bin/girginosvm").stdout == "\x7fELF"
    assert [center["state"] for center in host.call("GET", "/v1/centers")["items"]] == ["serving"]
    packages = ("apparmor", "libvirt-daemon", "libvirt-daemon-driver-qemu")
    assert host.run("dpkg", "--verify", *packages, timeout=TIMEOUT_S).stdout == ""


def test_selftest_passes_with_kvm(host: NewDebianHost) -> None:
    output = host.girginosvm("selftest", "--host").stdout
    print(output)
    assert {
        "KVM: ok: VMs run with hardware acceleration",
        "start: ok: QEMU runs as user libvirt-qemu",
        "vhost-net: ok: QEMU uses it",
        "AppArmor: ok: nothing was denied",
        "this host runs VMs",
    } <= set(output.splitlines())


def test_doctor_finds_no_fault_in_the_defaults_of_debian(host: NewDebianHost) -> None:
    checks = json.loads(host.girginosvm("doctor", "--format", "json", check=False).stdout)["checks"]
    assert [check for check in checks if check["state"] != "ok"] == []


def test_confined_vm_is_backed_up_while_it_runs_and_its_restored_copy_has_its_data(host: NewDebianHost) -> None:
    host.upload_image("counter", counting_image())
    host.operate("POST", "/v1/vms", {"name": "web", "image": "counter", "memory_mb": 128})
    before = wait_for_counts(host, "web", more_than=5)[-1]
    assert_confined(host, "web")

    host.run("mkdir", "/srv/backups")
    host.call("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": "/srv/backups"})
    backup = host.operate("POST", "/v1/vms/web/backups", {})["backup"]
    assert host.call("GET", f"/v1/vm-backups/{backup}")["consistency"] == "crash"
    after = wait_for_counts(host, "web", more_than=len(wait_for_counts(host, "web")))[-1]
    host.operate("POST", "/v1/vms/web/stop", {"force": True})

    host.operate("POST", f"/v1/vm-backups/{backup}/restore", {"name": "copy"})
    host.operate("POST", "/v1/vms/copy/start", {})
    assert before < wait_for_counts(host, "copy")[0] <= after
    assert_confined(host, "copy")


def test_vm_runs_confined_again_after_a_power_failure(host: NewDebianHost) -> None:
    host.run("sh", "-ec", "journalctl --sync; sync", timeout=TIMEOUT_S)  # the next test reads this boot's denials
    host.power_off()
    host.start()
    host.run("systemctl", "is-active", "girginosvm")
    assert_confined(host, "copy")
    wait_for_counts(host, "copy", more_than=len(wait_for_counts(host, "copy")))
    assert host.run("systemctl", "show", "--property=NRestarts", "girginosvm").stdout == "NRestarts=0\n"


def test_apparmor_has_denied_nothing_and_a_denial_would_be_seen(host: NewDebianHost) -> None:
    assert_no_denial(host, "copy")
