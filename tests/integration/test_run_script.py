"""`doctor run-script ovmf-refresh` on a node with a fake host, also when its agent is killed."""

from __future__ import annotations

import io
import os
from collections.abc import Iterator

import pytest

from girginosvm.cli.main import CommandLine
from tests.integration.test_uefi_variables import RESTORE_FAILPOINTS, install, name_of, run
from tests.support.node_cluster import run_nodes
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.vm_pair import host_of, request_until_accepted, wait_for_end


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with run_nodes(tmp_path_factory.mktemp("nodes")) as start, pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(REPO))
        patch.setattr(os, "geteuid", lambda: 0)  # the node belongs to whoever runs the tests
        started = start("n1").ready()
        started.upload_image("tiny", create_qcow2(started.root / "tiny.qcow2"))
        yield started


def script(node: Node, *words: str) -> tuple[int, str]:
    out = io.StringIO()
    code = CommandLine("girginosvm", out, out, {}).run(["run-script", *words, "--root", str(node.root)])
    return code, out.getvalue()


def stopped_vm(node: Node, name: str, **options: object) -> str:
    return run(node, f"/v1/vms/{install(node, name, **options)}/stop", force=True)


def variables(node: Node) -> dict[str, str]:
    return dict(host_of(node).section("uefi_variables"))


def test_stopped_vms_are_refreshed_and_one_with_a_tpm_only_by_its_name(node: Node) -> None:
    plain, sealed, running = stopped_vm(node, "plain"), stopped_vm(node, "sealed", tpm=True), install(node, "busy")
    with host_of(node).edit("tpms") as files:
        files[sealed] = "key"
    code, output = script(node, "ovmf-refresh", "--dry-run")
    assert (code, "plain: would get" in output, variables(node).keys()) == (0, True, {plain, sealed, running}), output

    code, output = script(node, "ovmf-refresh")
    assert (code, variables(node).keys()) == (0, {sealed, running}), output
    assert "sealed: skipped: it has a TPM" in output
    assert "busy: skipped: it is running" in output
    assert [file.read_text() for file in node.root.glob(f"var/lib/girginosvm/takeovers/{plain}/*/*.fd")] == ["entry"]
    assert node.call("POST", f"/v1/vms/{sealed}/uefi-reset", {})["code"] == "uefi-reset-refused"

    code, output = script(node, "ovmf-refresh", "--vm", "busy,unknown", "--vm", "sealed")
    assert (code, variables(node).keys(), host_of(node).section("tpms")[sealed]) == (1, {running}, "key"), output
    events = [event for event in node.call("GET", "/v1/events?limit=500")["items"] if event["noun"] == "script"]
    assert [(event["text"].removeprefix("script ovmf-refresh "), event["actor"]) for event in events] == [
        (text, "root") for code in (0, 1) for text in ("was started on n1", f"ended on n1 with exit code {code}")
    ]


@pytest.mark.parametrize("point", [point for point in RESTORE_FAILPOINTS if "variables" in point])
def test_reset_and_undo_continue_after_a_kill(node: Node, point: str) -> None:
    vm = stopped_vm(node, name_of(point))
    for undo, expected in ((False, None), (True, "entry")):
        (node.root / "fuse").write_text(point)
        run(node, f"/v1/vms/{vm}/uefi-reset", undo=undo)
        assert variables(node).get(vm) == expected
    assert not (node.root / "fuse").exists()
    ended = wait_for_end(node, request_until_accepted(node, f"/v1/vms/{vm}/uefi-reset", undo=True))
    assert (ended["state"], variables(node)[vm]) == ("failed", "entry")


def test_only_root_on_the_node_runs_only_scripts_of_the_release(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    assert script(node, "../../packaging/install")[0] == 4
    assert script(node)[0] == 2
    assert script(node, "ovmf-refresh", "--url", f"https://127.0.0.1:{node.port}")[0] == 3
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert script(node, "ovmf-refresh")[0] == 3
    assert "drbd-reload" in script(node, "--list")[1]
    assert script(node, "drbd-reload", "--show") == (0, (REPO / "assets/scripts/drbd-reload.sh").read_text())
