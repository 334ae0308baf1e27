"""The guest of a drill boots in real QEMU beside its VM."""

import json
import sys

import pytest

from girginosvm.core.host.selftest_names import DRILL_VM
from tests.e2e.test_offline_migration import OPTIONS
from tests.support.lab.cluster import LabCluster
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def test_trial_guest_answers_unlisted_and_the_agent_deletes_what_is_left(tiny):
    with LabCluster(1) as lab:
        lab.start_nodes(tiny)
        node, host = lab.nodes["h1"], lab.hosts["h1"]
        vm = node("vm", "create", "web", *OPTIONS, "--tpm")["vm"]
        node("vm", "stop", vm, "--force")
        scenario = (sys.executable, "-m", "tests.support.lab.trial_boot_scenario", str(host.root), vm)
        assert json.loads(host.run("env", f"--chdir={CHECKOUT}", *scenario, timeout=200).stdout) == ["passed", [vm]]
        data = host.root / "var/lib/girginosvm"
        wait_until(lambda: not (data / "drill.json").exists(), 90, "the deletion of the trial guest")
        assert not node.pids("-uuid", DRILL_VM)
        assert [*data.rglob(f"*{DRILL_VM}*"), *data.rglob("*.trial")] == []
        assert [path.name for path in (host.state / "libvirt/swtpm").iterdir()] == [vm]
        assert (data / "serial/drill.out").stat().st_size
