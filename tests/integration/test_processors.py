"""VMs on two nodes with different processors: real processes on fake hosts. n1 has the older one."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from tests.support.processor_records import EARLIER_QEMU, LATER_QEMU, NEW, UPDATED
from tests.support.vm_pair import Pair, host_of, request_until_accepted, run_pair, run_vm, wait_for_end


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("nodes")) as nodes:
        with host_of(nodes["n2"]).edit("processor") as processor:
            processor.update(msgspec.to_builtins(NEW), machine_types=UPDATED.machine_types)
        nodes["n2"].kill("agent")  # it would read its processor again within a minute
        nodes["n1"].wait_for(
            "/v1/nodes", lambda reply: [node["cpu_level"][-2:] for node in reply["items"]] == ["v3", "v4"]
        )
        yield nodes


def do(pair: Pair, vm: str, path: str, **options: Any) -> None:
    answer = request_until_accepted(pair["n1"], f"/v1/vms/{vm}/{path}", **options)
    assert wait_for_end(pair["n1"], answer)["state"] == "done"


def guest_on(pair: Pair, node: str, vm: str) -> tuple[str, str]:
    processor = pair[node].host_state()["domains"][vm]["live"]["processor"]
    return processor["model"], processor["machine_type"]


def refusal(pair: Pair, vm: str, path: str, **options: Any) -> str:
    """Repeat a request until it is refused because of the processor, and return the reason."""
    answer: dict[str, Any] = {}

    def is_refused() -> bool:
        answer.update(pair["n1"].call("POST", f"/v1/vms/{vm}/{path}", options))
        assert "operation" not in answer
        return answer["code"] == "cpu-incompatible"

    pair["n1"].wait_until(is_refused, "a refusal")
    return str(answer["detail"])


def test_vm_moves_as_far_as_its_guest_and_its_saved_memory_allow(pair: Pair) -> None:
    vm = run_vm(pair)
    for target in ("n2", "n1", "n2"):
        do(pair, vm, "migrate", target=target)
    do(pair, vm, "stop")
    do(pair, vm, "start")
    assert guest_on(pair, "n2", vm) == ("host", "pc-q35-7.2")
    assert "node n1 lacks CPU features that the guest was started with: avx512bw" in refusal(pair, vm, "migrate")
    do(pair, vm, "snapshots", name="wide", memory=True)
    do(pair, vm, "settings", cpu_model="haswell-notsx")
    assert pair["n1"].call("GET", f"/v1/vms/{vm}")["restart_needed"]
    do(pair, vm, "reboot")
    do(pair, vm, "migrate")
    assert guest_on(pair, "n1", vm) == ("Haswell-noTSX", "pc-q35-7.2")
    assert "avx512f" in refusal(pair, vm, "snapshots/wide/revert")
    do(pair, vm, "migrate")
    do(pair, vm, "snapshots/wide/revert")
    assert guest_on(pair, "n2", vm) == ("host", "pc-q35-7.2")
    assert "avx512f" in refusal(pair, vm, "migrate")


def test_vm_of_an_updated_node_moves_with_an_older_machine_type(pair: Pair) -> None:
    created = pair["n1"].call(
        "POST", "/v1/vms", {"name": "new", "image": "tiny", "node": "n2", "cpu_model": "Westmere"}
    )
    vm, _ = created["vm"], wait_for_end(pair["n1"], created)
    assert refusal(pair, vm, "migrate") == "node n1 does not offer the machine type pc-q35-10.0"
    do(pair, vm, "settings", machine_type="pc-q35-7.1")
    do(pair, vm, "reboot")
    do(pair, vm, "migrate")
    assert guest_on(pair, "n1", vm) == ("Westmere", "pc-q35-7.1")


def test_vm_moves_to_a_host_with_a_newer_qemu_and_back(tmp_path: Path) -> None:
    with run_pair(tmp_path) as pair:
        for name, offer in (("n1", EARLIER_QEMU), ("n2", LATER_QEMU)):
            with host_of(pair[name]).edit("processor") as processor:
                processor.update(msgspec.to_builtins(offer))
            pair[name].kill("agent")
        pair["n2"].wait_for("/v1/nodes/n1/cpu", lambda reply: "gds-no" in reply["features"])
        pair["n1"].wait_for("/v1/nodes/n2/cpu", lambda reply: "pc-q35-10.0" in reply["machine_types"])
        vm = run_vm(pair)
        assert "gds-no" in pair["n1"].host_state()["domains"][vm]["live"]["processor"]["features"]
        assert "gds-no" not in pair["n1"].call("GET", "/v1/nodes/n2/cpu")["features"]
        assert [item["code"] for item in pair["n1"].call("GET", f"/v1/vms/{vm}/migration-targets")["items"]] == [""]
        do(pair, vm, "migrate", target="n2")
        do(pair, vm, "stop")
        do(pair, vm, "start")
        assert "gds-no" in pair["n2"].host_state()["domains"][vm]["live"]["processor"]["features"]
        do(pair, vm, "migrate", target="n1")
