"""The list of safeguards."""

from __future__ import annotations

from girginosvm.core.action import Query, action
from girginosvm.features.cluster.safeguard.catalogue import SAFEGUARDS, SafeguardName
from girginosvm.features.cluster.safeguard.responses import Safeguards, SafeguardState
from girginosvm.features.cluster.safeguard.service import available_safeguards, is_safeguard_on
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database


def describe_safeguard(db: Database, name: SafeguardName) -> SafeguardState:
    """Return a safeguard with its present state."""
    safeguard, is_available = SAFEGUARDS[name], name in available_safeguards(db)
    return SafeguardState(
        name=name,
        state="on" if is_safeguard_on(db, name) else "off" if is_available else "unavailable",
        level=safeguard.level,
        rule=safeguard.rule,
        risk=safeguard.risk,
    )


@action(
    "GET /v1/safeguards",
    cli="safeguard list",
    permission="safeguard.read",
    summary="List the stricter rules, and whether they are on",
    response=Safeguards,
    examples=("girginosvm cluster safeguard list", "girginosvm cluster safeguard list -f json"),
)
class ListSafeguards(Query, frozen=True, kw_only=True):
    """A safeguard is on in a new cluster. In an upgraded cluster it is off until an administrator switches it on."""

    def fetch(self, reader: Reader) -> Safeguards:
        return Safeguards([describe_safeguard(reader, name) for name in SAFEGUARDS])
