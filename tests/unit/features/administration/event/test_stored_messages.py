"""From feature level 3 on, events and steps are stored as code and values, so each value comes back whole."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
import pytest

from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.sentence_parser import parse_sentence
from girginosvm.core.texts.stored_messages import decode_message, decode_text, encode_message
from girginosvm.core.texts.stored_texts import as_sentence
from girginosvm.features.administration.cluster.installation_commands import ReportInstallation
from girginosvm.features.administration.event.queries import ListEvents
from girginosvm.features.cluster.operation.queries import ListOperations, ShowOperation
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine

AWKWARD = 'a over SSH failed: b from c; it is tried again {name} "\\ ş'


@pytest.fixture
def engine(request: pytest.FixtureRequest) -> Iterator[Engine]:
    engine = Engine(level=getattr(request, "param", 0))
    engine.furnish()
    yield engine
    engine.close()


def report_step(engine: Engine, step: Message) -> str:
    """Create a VM, let its node report a step, and return the operation."""
    ids = {table: engine.rows(f"SELECT id FROM {table}")[0]["id"] for table in ("image", "pool", "network")}
    created = engine.run(CreateVm(name="web", **ids))
    engine.run(ReportVm(vm=created["vm"], node=NODE, state="stopped", step=as_sentence(step), step_message=step))
    return str(created["operation"])


def test_values_of_event_that_look_like_parts_of_its_sentence_come_back_whole(engine: Engine):
    said = message("event.installation.failed", address=AWKWARD, why=AWKWARD)
    assert parse_sentence(as_sentence(said), said.code) != said
    engine.run(ReportInstallation(address=AWKWARD, problem=AWKWARD), reason=AWKWARD)
    (event,) = ListEvents(filter="kind=installation.failed").fetch(engine.reader).items
    assert (event.text_said, event.text, event.why) == (said, said.text, AWKWARD)


def test_values_of_step_that_look_like_parts_of_its_sentence_come_back_whole(engine: Engine):
    step = message("step.image", image="a is being copied from b", node="h2")
    assert parse_sentence(as_sentence(step), "step") != step
    operation = ShowOperation(operation=report_step(engine, step)).fetch(engine.reader)
    assert (operation.step_said, operation.step) == (step, step.text)


@pytest.mark.parametrize(
    ("engine", "stored"),
    [(2, "bridge br0 is not ready"), (3, '{"code":"step.bridge","values":{"bridge":"br0"}}')],
    indirect=["engine"],
)
def test_step_is_stored_for_its_level_and_found_by_its_shown_text(engine: Engine, stored: str):
    report_step(engine, message("step.bridge", bridge="br0"))
    assert engine.rows("SELECT step FROM operation") == [{"step": stored}]
    (operation,) = ListOperations(filter="step~waiting for bridge br0").fetch(engine.reader).items
    assert operation.step == "waiting for bridge br0"


def test_long_value_is_shortened_and_the_others_stay():
    long = message("event.membership.removed.lost", name="h2", names="x" * 100)
    assert decode_message(encode_message(long, 3, max_length=10), "") == msgspec.structs.replace(
        long, values={"name": "h2", "names": "x" * 10}
    )
    assert encode_message(long, 2, max_length=10) == "h2 is no m"


def test_old_sentence_that_begins_like_json_is_read_as_sentence():
    why = '{"code":"step.done"}'
    assert decode_text(encode_message(message("step.again", why=why), 2), "step") == f"{why}; retrying"


def test_phrase_inside_a_step_is_stored_as_its_text_below_level_3():
    step = message("step.again", why=[phrase("the QEMU process of VM {name} does not respond", name="{web}")])
    assert encode_message(step, 2) == "the QEMU process of VM {web} does not respond; it is tried again"
