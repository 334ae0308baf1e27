"""Guests with KVM on two new Debian hosts, where AppArmor enforces our rules.

Only the features of the selected tests run, so ``-k nfs`` or ``--last-failed`` saves the time of the others.
"""

from __future__ import annotations

import contextlib
import uuid
from collections.abc import Iterator
from itertools import zip_longest
from typing import Any, Final

import pytest

from tests.support.lab.apparmor_hosts import Scenario, install_drivers, serve_nfs
from tests.support.lab.ceph import Ceph
from tests.support.lab.new_debian_host import new_debian_hosts

pytestmark = [pytest.mark.lab, pytest.mark.soak]

# Functions of apparmor_scenario.py, in the order in which they run. Both hosts take part in the migration.
OF_ONE_GUEST: Final = (
    "start",
    "consoles",
    "added_disk",
    "backup",
    "moved_disks",
    "snapshot",
    "hibernation",
    "clone",
    "huge_pages",
)
WITH_OWN_GUEST: Final = (
    "ceph",
    "nfs",
    "lvm",
    "drbd",
    "warm_standby",
    "restore",
    "live_restore",
    "imported_guest",
    "tpm",
    "added_hardware",
)
WITH_DENIALS: Final = ("cancelled_move", "separation", "failed_start")
ON_FIRST: Final = ("migration", *OF_ONE_GUEST, *WITH_DENIALS)
ON_SECOND: Final = ("migration", *WITH_OWN_GUEST)
Result = dict[str, Any]


def after(*features: str) -> pytest.MarkDecorator:
    """Let a test get the ``result`` of each of these features."""
    return pytest.mark.parametrize("result", features, indirect=True)


@pytest.fixture(scope="module")
def scenarios(request: pytest.FixtureRequest) -> Iterator[tuple[Scenario, Scenario]]:
    tests = [item for item in request.session.items if isinstance(item, pytest.Function) and item.path == request.path]
    selected = {test.callspec.params["result"] for test in tests}
    with new_debian_hosts(2, memory_mib=2048) as (first, second), contextlib.ExitStack() as servers:
        install_drivers(first, second)
        ceph = servers.enter_context(Ceph(first.switch, manager=False)).spec() if "ceph" in selected else None
        if "nfs" in selected:
            serve_nfs(first)
        here = Scenario(first, [feature for feature in ON_FIRST if feature in selected])
        there = Scenario(second, [feature for feature in ON_SECOND if feature in selected])
        vm = str(uuid.uuid4())
        here.begin(second, is_first=True, moving_vm=vm, ceph=None)
        there.begin(first, is_first=False, moving_vm=vm, ceph=ceph)
        yield here, there


@pytest.fixture
def result(request: pytest.FixtureRequest, scenarios: tuple[Scenario, Scenario]) -> Result:
    """What a feature has ``found``, its ``errors``, and the kernel's records of what was ``denied`` meanwhile."""
    results = [scenario.result(request.param) for scenario in scenarios if request.param in scenario.features]
    print(*results, sep="\n")
    return {
        "found": results[0]["found"],
        "errors": "".join(each["error"] for each in results),
        "denied": [record for each in results for record in each["denied"]],
    }


def found(result: Result) -> Any:
    assert not result["errors"], "\n".join((result["errors"], *result["denied"]))
    return result["found"]


@after("migration", *(feature for pair in zip_longest(OF_ONE_GUEST, WITH_OWN_GUEST) for feature in pair if feature))
def test_feature_works_without_a_denial(result: Result) -> None:
    found(result)
    assert result["denied"] == []


@after("cancelled_move")
def test_cancelled_move_of_two_disks_logs_only_the_denial_that_the_manual_names(result: Result) -> None:
    second_copy = found(result)[1]
    assert result["denied"]
    assert [each for each in result["denied"] if second_copy not in each or 'denied_mask="r"' not in each] == []


@after("separation")
def test_qemu_cannot_open_the_disk_of_another_guest_although_its_user_may(result: Result) -> None:
    answers = found(result)
    assert (answers["user_may_open"], answers["own"]["disk"]) == (True, "done")
    assert "Permission denied" in answers["other"]["disk"]
    assert "Permission denied" in answers["write_other_disk"]
    assert [record for record in result["denied"] if answers["other_disk"] in record]


@after("separation")
def test_qemu_opens_only_its_own_files_and_creates_only_its_own_sockets(result: Result) -> None:
    own, other = found(result)["own"], found(result)["other"]
    assert own == dict.fromkeys(other, "done")
    assert [name for name, answer in other.items() if "Permission denied" not in answer] == []


@after("separation")
def test_kernel_does_not_check_connections_to_sockets_as_the_manual_says(result: Result) -> None:
    assert found(result)["connect_to_other_socket"] == "done"


@after("separation")
def test_qemu_cannot_write_to_the_image_of_a_disk_that_was_added(result: Result) -> None:
    answers = found(result)
    assert answers["user_may_write_image"]
    assert "Permission denied" in answers["write_image"]


@after("failed_start")
def test_error_of_a_start_names_the_denial(result: Result) -> None:
    assert (
        "AppArmor denied: qemu-system-x86 may not { read } file /var/lib/girginosvm/images/" in found(result)["error"]
    )


@after("failed_start")
def test_doctor_names_a_denial_and_a_guest_that_is_not_confined(result: Result) -> None:
    facts = found(result)["doctor"]
    assert (facts["is_enabled"], facts["is_used_by_libvirt"], facts["missing_rules"]) == (True, True, [])
    assert facts["unconfined"] == ["unconfined"]
    assert "/var/lib/girginosvm/images/" in facts["denied"][-1]
