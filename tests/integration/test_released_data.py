"""The data directory of an earlier release still works: the API gives every answer that it gave then.

``tests/golden/data/RELEASE.tar.xz`` is the directory, ``RELEASE.json`` holds the answers of that release.
``make_released_data.py`` creates both once per release; they are never changed.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.hypervisor.fake.shared_storage.driver import FakeSharedPools
from tests.support.node_processes import Node
from tests.support.released_center import port_of_released_center  # noqa: F401
from tests.support.released_files import (
    HOST,
    SHARED_VMS,
    recorded_answers,
    releases_from_level_4,
    releases_in,
    unpack_node,
)
from tests.support.vm_pair import host_of, power_of, wait_for_end

pytestmark = pytest.mark.usefixtures("port_of_released_center")

# Fields that differ in every run: log position, times, release, free resources of the host.
CHANGING_FIELDS = {
    "applied_index",
    "last_index",
    "last_term",
    "term",
    "level",
    "level_reason",
    "level_said",
    "release",
    "seen_at",
    "api",
    "free_bytes",
    "allocated_bytes",
    "capacity_bytes",
    "free_gb",
    "facts",
    "heard_ms",
    "reported_at",
    "state_since",
    # Texts for people may be reworded.
    "text",
    "acceleration_reason",
}

CHANGING_IN = {
    "/v1/membership/tokens": {"state"},  # they expire after ten minutes
    "/v1/centers": {"problem"},  # a center tries its port again
    "/v1/alert-rules": {"description", "said"},  # two forms of a text for people, which says what a rule covers
    # The copies grow old, and the next scan misses the destination. test_released_backups.py gives it to the site.
    "/v1/backup-sites": {"scanned_at", "problem", "problem_said"},
    "/v1/backup-site-vms": {"age", "state", "problem", "problem_said", "warnings"},
}
# Lists to which a later release adds its new permissions.
PERMISSION_LISTS = (".allowed", ".refused")
# What a role in a project allows since 0.5.0. It has to move from the second of these lists to the first.
OPENED_TO_TEAMS = {"disk.attach"}


@pytest.fixture(scope="module", params=releases_in("data"))
def released_node(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[Node, Any]]:
    root = tmp_path_factory.mktemp("released") / "node"
    unpack_node(request.param, root)
    answers = recorded_answers(request.param)
    with Node(root, **HOST) as node:
        node.wait_for("/v1/membership", lambda answer: answer.get("level") == HIGHEST_SUPPORTED)
        yield node, answers


KEYS = ("id", "node")  # fields that identify an item of a list


def find_differences(old: Any, new: Any, path: str) -> Iterator[str]:
    """Yield a line for each value of the old answer that is missing or different now. New fields and items are fine."""
    keys = ("name",) if path.startswith("/v1/alert-rules") else KEYS  # a rule has no ID
    if isinstance(old, dict) and isinstance(new, dict):
        if old.get("role") == "operator" and (opened := OPENED_TO_TEAMS & set(old.get("refused", ()))):
            refused = [permission for permission in old["refused"] if permission not in opened]
            old = old | {"allowed": [*old["allowed"], *opened], "refused": refused}
        changing = CHANGING_FIELDS | CHANGING_IN.get(path.partition(".")[0].partition("?")[0], set())
        for name, value in old.items():
            if name not in changing:
                yield from (
                    find_differences(value, new[name], f"{path}.{name}") if name in new else [f"{path}.{name}: gone"]
                )
    elif (
        isinstance(old, list)
        and isinstance(new, list)
        and old
        and isinstance(old[0], dict)
        and set(keys) & old[0].keys()
    ):
        key = next(name for name in keys if name in old[0])
        new_items = {item[key]: item for item in new}
        for item in old:
            yield from find_differences(item, new_items.get(item[key]), f"{path}[{item.get('name', item[key])}]")
    elif path.startswith("/v1/access/explanation") and path.endswith(PERMISSION_LISTS):
        yield from (f"{path}: {permission} is gone" for permission in old if permission not in new)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for position, pair in enumerate(zip(old, new, strict=True)):
            yield from find_differences(*pair, f"{path}[{position}]")
    elif old != new:
        yield f"{path}: was {old!r}, is {new!r}"


def test_released_data_gives_the_same_answers(released_node: tuple[Node, Any]) -> None:
    node, answers = released_node
    assert len(answers) > 10
    assert [
        line
        for path, old_answer in answers.items()
        for line in find_differences(old_answer, node.call("GET", path), path)
    ] == []


def test_released_data_can_be_changed(released_node: tuple[Node, Any]) -> None:
    node, _ = released_node
    node.call("POST", "/v1/vms/off/start", {})
    node.wait_for("/v1/vms/off", lambda answer: answer["state"] == "running")
    node.call("POST", "/v1/nodes/h1/uncordon", {})
    created = node.call("POST", "/v1/vms", {"name": "later", "image": "tiny", "network": "office"})
    node.wait_for(f"/v1/vms/{created['vm']}", lambda answer: answer["state"] == "running")
    assert node.call("GET", "/v1/events/verify").get("code") is None


@pytest.mark.parametrize("release", releases_from_level_4())
def test_released_shared_pools_and_placement_rules_still_work(release: str, tmp_path: Path) -> None:
    """The fake Ceph accepts only the key that the release has stored."""
    unpack_node(release, root := tmp_path / "node")
    with Node(root, **HOST) as node:

        def run(path: str, **body: Any) -> None:
            answer = node.call("POST", f"/v1/{path}", body)
            assert "operation" in answer, answer
            assert wait_for_end(node, answer)["state"] == "done"

        node.wait_for("/v1/membership", lambda answer: answer.get("level") == HIGHEST_SUPPORTED)
        node.call("POST", "/v1/nodes/h1/uncordon", {})
        host = host_of(node)
        for name, pool in SHARED_VMS.items():
            vm = recorded_answers(release)[f"/v1/vms/{name}"]
            disk = vm["disks"][0]["path"]
            checked = node.call("POST", f"/v1/pools/{pool}/check", {})
            assert (checked.get("nodes"), checked.get("health")) == (["h1"], "ok"), checked
            assert (power_of(node, vm["id"]), host.section("contents")[disk]) == ("running", name)
            FakeSharedPools(host).write(vm["id"], disk, "the guest is neither fenced nor locked out")
            run(f"vms/{name}/stop", force=True)
            run(f"vms/{name}/start")
            assert host.section("contents")[disk] == "the guest is neither fenced nor locked out"
            run("vms", name=f"later-{name}", image="tiny", pool=pool, memory_mb=64)

        refused = node.call("POST", "/v1/vms", {"name": "web02", "image": "tiny", "tags": ["prod"]})
        assert "rule spread" in refused.get("detail", ""), refused
