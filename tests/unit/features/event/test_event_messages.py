"""Event texts are parsed into messages, so that the panel can translate them."""

from __future__ import annotations

import re
from typing import Any

import pytest

from girginosvm.core.texts.messages import MESSAGES, Message, parse_message
from girginosvm.features.event.queries import ListEvents
from girginosvm.state.tx import Tx
from tests.support.feature_engine import Engine
from tests.support.recorded_log import record_log

CODES = [code for code in MESSAGES if code.startswith("event.")]
# Messages that the recorded log does not contain.
NOT_RECORDED = {
    "event.network.restored",
    "event.cluster.level-raised",
    "event.cluster.recovered",
    "event.cluster.recovered.both",
    "event.cluster.recovered.center",
    "event.image.ready.from",
    "event.membership.admitted.brings",
    "event.membership.lead.any",
    "event.membership.lead.first",
    "event.membership.removed",
    "event.sign-in.slowed.account",
    "event.sign-in.slowed.address",
    "event.vm.crashed",
    "event.vm.gone",
    "event.vm.gone.bare",
    "event.vm.paused",
    "event.vm.paused.bare",
    "event.vm.reboot-asked.reset",
    "event.vm.stopped",
    "event.vm.stray.elsewhere",
    "event.vm.unknown",
    "event.vm.unknown.bare",
}


def test_every_recorded_event_text_has_message(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    texts, engine, write_event = set(), Engine(), Tx.event

    def record_event(tx: Tx, kind: str, noun: str, subject_id: str, text: str, **fields: Any) -> None:
        texts.add((kind, text))
        write_event(tx, kind, noun, subject_id, text, **fields)

    monkeypatch.setattr(Tx, "event", record_event)
    record_log(engine)
    messages = {(kind, text): parse_message(text, f"event.{kind}") for kind, text in texts}
    assert [key for key, message in messages.items() if message is None or message.stored_text != key[1]] == []
    assert set(CODES) - {message.code for message in messages.values() if message} == NOT_RECORDED
    events = ListEvents().fetch(engine.reader).items
    assert [event for event in events if event.text_said is None or event.text_said.text != event.text] == []
    engine.close()


@pytest.mark.parametrize("code", CODES)
def test_event_text_is_parsed_into_its_message(code: str) -> None:
    message = Message(code, {name: f"{name}-1" for name in re.findall(r"\{(\w+)\}", MESSAGES[code])})
    parsed = parse_message(message.stored_text, ".".join(code.split(".")[:3]))
    assert parsed is not None
    assert (parsed.code, parsed.text, parsed.stored_text) == (code, message.text, message.stored_text)


def test_reasons_for_a_feature_level_are_parsed_one_by_one() -> None:
    text = (
        "the cluster goes on to feature level 3: every node that counts supports feature level 3; not heard of for "
        "long, and passed over: n3 (25 h); applying nothing until upgraded: n4"
    )
    message = parse_message(text, "event.cluster.level-raised")
    assert message is not None
    assert message.stored_text == text
    assert message.text == (
        "the cluster's feature level was raised to 3: all reachable and voting nodes support feature level 3; ignored, "
        "since they have been unreachable for long: n3 (25 h); too old to apply changes until they are upgraded: n4"
    )
