"""A hung guest on a fake host is reset once, also after a kill of the agent, and any node hands out its screenshot."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest

from tests.integration.test_replicas import failpoints
from tests.support.vm_pair import host_of, run_pair, run_vm

PROBE_FAILPOINTS = failpoints(*(f"guest_probes.{name}" for name in ("exchange", "ask_agent", "activity", "screenshot")))


@pytest.mark.soak
@pytest.mark.parametrize("point", PROBE_FAILPOINTS)
def test_probe_begins_again_after_a_kill(tmp_path: Path, point: str) -> None:
    with run_pair(tmp_path) as pair:
        node, vm = pair["n1"], run_vm(pair)

        def wait_for(*expected: object) -> None:
            def is_reached() -> bool:
                rows = pair["n2"].call("GET", "/v1/ha/probes")["items"]
                return [(row["state"], row["resets"]) for row in rows] == [expected]

            node.wait_until(is_reached, f"the probe {expected}")

        def set_fault(fault: str) -> None:
            with host_of(node).edit("guest_faults") as faults:
                faults.clear()
                faults.update({vm: fault} if fault else {})

        node.call("POST", f"/v1/vms/{vm}/ha/priority", {"probe": "agent"})
        wait_for("answering", 0)
        set_fault("hung")
        (node.root / "fuse").write_text(point)
        node.wait_until(lambda: not (node.root / "fuse").exists(), "the kill")
        wait_for("waiting", 0)
        set_fault("")
        wait_for("answering", 0)
        set_fault("hung")
        wait_for("waiting", 1)
        assert base64.b64decode(pair["n2"].call("GET", f"/v1/vms/{vm}/ha/screenshot")["png"]).startswith(b"\x89PNG")
