"""Events are read as messages, so that the panel can translate them, also those that were stored as sentences."""

from __future__ import annotations

import contextlib
import re

import pytest

from girginosvm.core.texts.messages import MESSAGES, Message
from girginosvm.core.texts.sentence_parser import parse_sentence
from girginosvm.core.texts.stored_texts import as_sentence
from girginosvm.features.administration.event.queries import events_of_entry
from tests.support.feature_engine import Engine
from tests.support.recorded_log import record_log

CODES = [code for code in MESSAGES if code.startswith("event.")]
# Messages that the recorded log does not contain.
NOT_RECORDED = {
    *(f"event.vm.memory-discarded.{why}" for why in ("changed", "customer", "moved", "ran", "unused")),
    "event.backup.failed",
    "event.backup.policy-incomplete",
    "event.backup.policy-incomplete.center",
    "event.backup.work-taken-over",
    "event.cluster.recovered",
    "event.cluster.recovered.both",
    "event.cluster.recovered.center",
    "event.disk.deletions-withdrawn",
    "event.image.login-set.none",
    "event.image.ready.from",
    "event.image.reserved",
    "event.image.shared",
    "event.membership.admitted.brings",
    "event.membership.lead.any",
    "event.membership.lead.first",
    "event.membership.removed",
    "event.network.replaced",
    "event.network.restored",
    "event.pool.checked",
    "event.pool.replaced",
    "event.sign-in.slowed.account",
    "event.sign-in.slowed.address",
    "event.vm.against-rule",
    "event.vm.back-from-disks",
    "event.vm.brought.partly",
    "event.vm.continued",
    "event.vm.copies-retained",
    "event.vm.copy-forced",
    "event.vm.copy-lost",
    "event.vm.copy-returned",
    "event.vm.cpu-features-ignored",
    "event.vm.crashed",
    "event.vm.deletion-withdrawn",
    "event.vm.export-expired",
    "event.vm.external-id-dropped",
    "event.vm.forward-dropped",
    "event.vm.gone",
    "event.vm.gone.bare",
    "event.vm.left-off",
    "event.vm.left-off.failover",
    "event.vm.lost.kept",
    "event.vm.new-copy-given-up",
    "event.vm.old-copy-restored",
    "event.vm.old-copy-retained",
    "event.vm.old-guest-ended.alone",
    "event.vm.old-guest-ended.back",
    "event.vm.paused.bare",
    "event.vm.protection-ends",
    "event.vm.protection-stays",
    "event.vm.protection-waits",
    "event.vm.protection-withdrawn",
    "event.vm.reboot-asked.reset",
    "event.vm.recovery-incomplete",
    "event.vm.recovery-remark",
    "event.vm.replacement-held",
    "event.vm.rescued",
    "event.vm.restore-test-postponed",
    "event.vm.restore-unreplicated",
    "event.vm.restored.purged",
    "event.vm.resume-failed",
    "event.vm.return-remark",
    "event.vm.reverse-name-set.deleted",
    "event.vm.snapshot-on-one-node",
    "event.vm.snapshots-elsewhere",
    "event.vm.start-order-ended.customer",
    "event.vm.start-order-timeout.reboot",
    "event.vm.start-order-timeout.shutdown",
    "event.vm.stopped",
    "event.vm.stray.elsewhere",
    "event.vm.unknown",
    "event.vm.unknown.bare",
}


def test_recorded_log_has_the_messages_of_events() -> None:
    engine = Engine()
    codes = set()
    record_log(engine)
    with contextlib.closing(Engine(level=1)) as replica:
        for entry in engine.log[1:]:  # one by one, since the log prunes its events at the end
            replica.machine.apply(entry)
            codes |= {
                event.text_said and event.text_said.code for event in events_of_entry(replica.reader, entry.index)
            }
    engine.close()
    assert codes == set(CODES) - NOT_RECORDED


@pytest.mark.parametrize("code", CODES)
def test_event_text_is_parsed_into_its_message(code: str) -> None:
    message = Message(code, {name: f"{name}-1" for name in re.findall(r"\{(\w+)\}", MESSAGES[code])})
    parsed = parse_sentence(as_sentence(message), ".".join(code.split(".")[:3]))
    assert parsed is not None
    assert (parsed.code, parsed.text, as_sentence(parsed)) == (code, message.text, as_sentence(message))


def test_reasons_for_a_feature_level_are_parsed_one_by_one() -> None:
    text = (
        "the cluster goes on to feature level 3: every node that counts supports feature level 3; not heard of for "
        "long, and passed over: n3 (25 h); applying nothing until upgraded: n4"
    )
    message = parse_sentence(text, "event.cluster.level-raised")
    assert message is not None
    assert as_sentence(message) == text
    assert message.text == (
        "the cluster's feature level was raised to 3: all reachable and voting nodes support feature level 3; ignored, "
        "since they have been unreachable for long: n3 (25 h); too old to apply changes until they are upgraded: n4"
    )
