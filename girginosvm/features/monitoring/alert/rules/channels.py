"""The rules about the channels that deliver alerts and e-mail to customers. Working channels tell of the others."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command

# One customer with wrong addresses is not a fault of the server.
_FAILED_CUSTOMERS: Final = 3
_CUSTOMERS_WITH_FAILURES: Final = """SELECT count(DISTINCT customer) FROM mail
WHERE state IN ('pending', 'failed') AND attempts > 0 AND error <> ''
  AND max(ended_at_ms, created_at_ms) > ifnull((SELECT max(ended_at_ms) FROM mail WHERE state = 'sent'), 0)"""


def _failing(situation: Situation) -> Iterator[Cause]:
    sql = "SELECT id, name, failing_since_ms, error FROM alert_channel WHERE failing_since_ms > 0 ORDER BY name"
    for row in situation.db.all(sql):
        why = decode_message(row["error"], "channel") or row["error"]
        yield Cause(
            resource="channel",
            object=row["id"],
            name=row["name"],
            message=phrase("channel {name} cannot deliver its messages: {why}", name=row["name"], why=why),
            advice=command(f"girginosvm alert channel test {row['name']}"),
            since_ms=row["failing_since_ms"],
        )


def _failing_customer_mail(situation: Situation) -> Iterator[Cause]:
    db = situation.db
    sql = "SELECT c.id, c.name, failures FROM mail_settings s JOIN alert_channel c ON c.id = s.channel WHERE is_enabled"
    row = db.one(sql) if db.has_table("mail_settings") else None
    if row and (row["failures"] or db.value(_CUSTOMERS_WITH_FAILURES) >= _FAILED_CUSTOMERS):
        yield Cause(
            resource="channel",
            object=row["id"],
            name=row["name"],
            message=phrase("the server of channel {name} does not accept the e-mails to customers", name=row["name"]),
            advice=command("girginosvm portal status --mail" if row["failures"] else "girginosvm portal mail list"),
        )


RULES: Final = (
    Rule(
        name="channel-failing",
        description=phrase("a channel cannot deliver its messages"),
        severity="warning",
        delay_s=600,
        find=_failing,
        overview="girginosvm alert channel list",
        interval_s=60,
    ),
    Rule(
        name="customer-mail-failing",
        description=phrase("e-mails to customers keep failing"),
        severity="warning",
        delay_s=600,
        find=_failing_customer_mail,
        overview="girginosvm portal status --mail",
        interval_s=60,
    ),
)
