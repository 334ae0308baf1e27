"""A migration whose target cannot get ready ends, so that the VM can be stopped or moved elsewhere."""

from __future__ import annotations

from girginosvm.features.storage.image.commands import ReportImage
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import create_vm


def test_migration_fails_with_the_reason_when_target_cannot_get_the_image():
    async def scenario(cluster):
        vm, image = create_vm(cluster.engine, "web", node=FIRST)["vm"], cluster.value("SELECT id FROM image")
        cluster.run(ReportImage(image=image, node=FIRST, state="ready"), FIRST)
        await cluster.wait_until(lambda: cluster.is_idle() and cluster.first.domain(vm))
        operation = cluster.run(MigrateVm(vm=vm, target=SECOND))["operation"]
        failure = {"problem_code": "image-unreadable", "problem": "no node has its file"}
        cluster.run(ReportImage(image=image, node=SECOND, state="failed", **failure), SECOND)
        await cluster.run_for(300)
        (ended,) = cluster.engine.rows("SELECT * FROM operation WHERE id = ?", operation)
        assert ended["state"] == "failed", ended["step"]
        assert failure["problem"] in str(ended)
        assert cluster.answering(vm) == [cluster.first]

    simulate(scenario)
