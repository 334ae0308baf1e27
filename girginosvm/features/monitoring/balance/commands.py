"""Commands with which users set up balancing, and cancel its moves."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.balance.hours import normal_hours
from girginosvm.features.monitoring.balance.moves import drop
from girginosvm.features.monitoring.balance.records import Policy, load_policy, waiting_moves
from girginosvm.features.monitoring.balance.responses import BalanceSettings, describe_settings
from girginosvm.features.shared.time_zone import parse_zone
from girginosvm.state.tx import Tx


@action(
    "PATCH /v1/balance",
    cli="balance set",
    permission="balance.configure",
    summary="Switch automatic balancing on or off, and set its hours",
    audit="change the settings of balancing",
    response=BalanceSettings,
    levels=(4,),
    examples=(
        "girginosvm cluster balance set --auto",
        "girginosvm cluster balance set --active-hours 22:00-06:00 --time-zone Europe/Istanbul",
    ),
)
class SetBalance(Command, frozen=True, kw_only=True):
    """With `--auto` the cluster makes a plan every minute, and applies it. Settings that you leave out do not change.
    Balancing never moves a VM with the tag no-balance.
    """

    auto: Annotated[bool | None, field("Move VMs without being asked.")] = None
    hours: Annotated[
        Annotated[str, field("", max_length=100)] | None,
        field(
            "When automatic moves may begin, such as 22:00-06:00,12:00-13:00; or always.",
            flag="active-hours",
            former_flag="hours",
        ),
    ] = None
    time_zone: Annotated[
        str, field("Time zone of the hours, such as Europe/Istanbul. Initially UTC.", max_length=200)
    ] = ""
    minutes: Annotated[
        Annotated[int, field("", ge=1, le=10)] | None,
        field("Minutes for which a node has to be overloaded before VMs move. Initially 5."),
    ] = None
    place_by_load: Annotated[bool | None, field("Let new VMs avoid busy nodes. On in new clusters.")] = None

    def apply(self, tx: Tx) -> BalanceSettings:
        old = load_policy(tx)
        new = Policy(
            is_automatic=old.is_automatic if self.auto is None else self.auto,
            hours=old.hours if self.hours is None else _checked_hours(self.hours),
            time_zone=_checked_zone(self.time_zone) or old.time_zone,
            minutes=self.minutes or old.minutes,
            places_by_load=old.places_by_load if self.place_by_load is None else self.place_by_load,
        )
        tx.execute("REPLACE INTO balance_policy VALUES (1, ?, ?, ?, ?, ?)", msgspec.structs.astuple(new))
        if not new.places_by_load:
            tx.execute("DELETE FROM node_busy")
        for move in waiting_moves(tx, tx.log_time_ms):
            if move.is_automatic and not new.is_automatic:
                drop(tx, move, phrase("automatic balancing is off"))
        settings = describe_settings(new)
        tx.event("balance.set", "cluster", "", event_text("balance.set", settings=_as_options(settings)))
        return settings


def _as_options(settings: BalanceSettings) -> str:
    auto, by_load = ("--" if is_on else "--no-" for is_on in (settings.auto, settings.place_by_load))
    times = f"--hours {settings.hours} --time-zone {settings.time_zone} --minutes {settings.minutes}"
    return f"{auto}auto {times} {by_load}place-by-load"


def _checked_hours(text: str) -> str:
    try:
        return normal_hours(text)
    except ValueError:
        detail = phrase("{value} is not a range of hours, such as 22:00-06:00, or always", value=repr(text))
        raise Invalid("body-invalid", detail, errors=(field_error("/hours", detail),)) from None


def _checked_zone(text: str) -> str:
    """The preflight check has put the rule behind the name of each zone that it knows."""
    try:
        parse_zone(text)
    except ValueError:
        detail = phrase("{value} is not a time zone that this node knows, such as Europe/Istanbul", value=repr(text))
        errors = (field_error("/time_zone", detail),)
        raise Invalid("body-invalid", detail, hint="timedatectl list-timezones", errors=errors) from None
    return text


@action(
    "POST /v1/balance/cancel",
    cli="balance cancel",
    permission="balance.apply",
    summary="Cancel the moves of balancing that have not begun",
    audit="cancel the waiting moves of balancing",
    response=dict[str, int],
    levels=(4,),
    examples=("girginosvm cluster balance cancel",),
)
class CancelBalance(Command, frozen=True, kw_only=True):
    """These VMs are left out of all plans for an hour. `vm migrate --cancel` cancels a running migration."""

    def apply(self, tx: Tx) -> dict[str, int]:
        moves = waiting_moves(tx, tx.log_time_ms)
        for move in moves:
            drop(tx, move, phrase("a user has cancelled it"))
        tx.event("balance.cancelled", "cluster", "", event_text("balance.cancelled", count=len(moves)))
        return {"dropped": len(moves)}
