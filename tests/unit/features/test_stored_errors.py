"""A refusal is stored with its templates and values from feature level 3 on, and in the released form before."""

import msgspec
import pytest

from girginosvm.core.errors import Conflict, Invalid, ResourceExhausted
from girginosvm.features.administration.batch.commands import RebootVms
from tests.support.feature_engine import Engine
from tests.support.node_records import create_vm


def stored_problems(engine: Engine) -> list[dict]:
    outcomes = (msgspec.msgpack.decode(row["outcome"]) for row in engine.rows("SELECT outcome FROM request"))
    return [outcome["problem"] for outcome in outcomes if "problem" in outcome]


@pytest.fixture
def furnished(request: pytest.FixtureRequest):
    engine = Engine(level=request.param)
    engine.furnish()
    yield engine
    engine.close()


@pytest.mark.parametrize(("furnished", "is_translatable"), [(1, False), (2, False), (3, True)], indirect=["furnished"])
def test_result_of_refused_command(furnished: Engine, is_translatable: bool):
    create_vm(furnished, "web")
    with pytest.raises(Conflict):
        create_vm(furnished, "web")
    released = {
        "family": "Conflict",
        "code": "name-taken",
        "title": "Conflict with the current state",
        "detail": "project default already has a VM named web",
    }
    said = {"code": "project {project} already has a VM named {name}", "values": {"project": "default", "name": "web"}}
    assert stored_problems(furnished) == [released | {"detail_said": said} if is_translatable else released]


@pytest.mark.parametrize(("furnished", "added"), [(2, set()), (3, {"message"})], indirect=["furnished"])
def test_field_error_of_refused_command(furnished: Engine, added: set[str]):
    with pytest.raises(Invalid):
        create_vm(furnished, "web", address="203.0.113.9")
    ((fault,),) = (problem["faults"] for problem in stored_problems(furnished))
    assert fault.keys() == {"pointer", "detail", *added}


@pytest.mark.parametrize(
    ("furnished", "added"), [(2, set()), (3, {"detail_said", "hint_said"})], indirect=["furnished"]
)
def test_refusal_in_batch(furnished: Engine, added: set[str]):
    furnished.run(RebootVms(vms=(create_vm(furnished, "web", start=False)["vm"],)))
    (row,) = furnished.rows("SELECT refusal FROM batch_result")
    assert msgspec.json.decode(row["refusal"]).keys() == {"family", "code", "title", "detail", "hint", *added}


def test_reason_of_placement_keeps_its_code(engine: Engine):
    engine.furnish()
    with pytest.raises(ResourceExhausted) as refused:
        create_vm(engine, "web", memory_mb=64 * 1024)
    (reason,) = refused.value.detail_message.values["reason"]
    assert (reason.code, reason.values["asked"]) == ("placed.memory", "64 GiB")
    assert refused.value.detail.endswith(f" has too little memory: {reason.values['free']} free, 64 GiB requested")
