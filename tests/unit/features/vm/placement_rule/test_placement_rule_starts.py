"""What a hard rule says to the start of a VM that is on a wrong node."""

from contextlib import closing

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Conflict
from girginosvm.features.administration.batch.commands import StartVms
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.vm.placement_rule.commands import CreatePlacementRule
from girginosvm.features.vm.schedule.commands import AddSchedule, RunSchedule
from girginosvm.features.vm.vm.power import StartVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster, create_vm
from tests.support.replica_records import report_vm


def stopped_pair(engine, second=NODE, **demand):
    create_cluster(engine, "n2", "n3")
    places = {"web": NODE, "db": second}
    vms = [create_vm(engine, name, node=node, tags=("app",), start=False)["vm"] for name, node in places.items()]
    engine.run(CreatePlacementRule(name="licence", tags=("app",), **demand))
    return vms


@pytest.mark.parametrize("demand", [{"on": ("n2",)}, {"not_on": ("h1",)}])
def test_start_on_a_forbidden_node_is_refused_with_the_move_or_else_warns(engine, demand):
    web, _ = stopped_pair(engine, **demand)
    with pytest.raises(Conflict, match="rule licence") as refusal:
        engine.run(StartVm(vm=web))
    assert "girginosvm vm migrate web" in refusal.value.hint
    engine.run(SetSafeguard(safeguard="start-rules", enabled=False))
    [warning] = engine.run(StartVm(vm=web))["warnings"]
    assert "rule licence" in warning
    assert len(engine.event_texts("vm.against-rule")) == 1


def test_soft_rule_says_nothing(engine):
    web, _ = stopped_pair(engine, on=("n2",), soft=True)
    assert "warnings" not in engine.run(StartVm(vm=web))


def test_level_4_answers_as_its_release_does():
    with closing(Engine(level=4)) as engine:
        web, _ = stopped_pair(engine, on=("n2",))
        assert "warnings" not in engine.run(StartVm(vm=web))
        assert engine.event_texts("vm.against-rule") == []


def test_batch_starts_one_of_two_vms_that_are_kept_apart_and_the_other_when_that_has_shut_down(engine):
    web, db = stopped_pair(engine, apart=True)
    answer = engine.run(StartVms(vms=(web, db)))
    assert (answer["accepted"], get_vm(engine.reader, db).power) == (1, "off")
    report_vm(engine, web, "stopped", reason="shutdown")
    assert "warnings" not in engine.run(StartVm(vm=db))


def test_batch_names_the_vms_that_start_against_a_rule(engine):
    web, db = stopped_pair(engine, apart=True)
    engine.run(SetSafeguard(safeguard="start-rules", enabled=False))
    answer = engine.run(StartVms(vms=(web, db)))
    assert (answer["accepted"], answer["warned_vms"], len(answer["warnings"])) == (2, [db], 1)


def test_together_only_warns(engine):
    web, db = stopped_pair(engine, "n2", together=True)
    assert ["warnings" in engine.run(StartVm(vm=vm)) for vm in (web, db)] == [False, True]


def test_schedule_leaves_the_vm_off_with_an_event_that_teams_may_read(engine):
    web, _ = stopped_pair(engine, on=("n2",))
    engine.run(AddSchedule(vm=web, what="start", cron="0 7 * * *"))
    [row] = engine.rows("SELECT id, next_ms FROM schedule")
    engine.ahead_ms += row["next_ms"] - engine.now_ms
    assert (
        engine.run(RunSchedule(schedule=row["id"], node=NODE), actor=Actor("node", NODE, "h1", Role.ADMIN))["result"]
        == "refused"
    )
    [text] = engine.event_texts("schedule.failed")
    assert ("hard placement rule" in text, "licence" in text) == (True, False)
