"""Says beforehand whether a change of places moves votes, which the leader spreads over the failure domains."""

from __future__ import annotations

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.dcim.change import domains_by_name
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.membership.voters import VoterCandidate, next_voter_change
from girginosvm.features.cluster.membership.votes import reported_voters
from girginosvm.features.cluster.node.failure_domains import chosen_domains
from girginosvm.state.records import Database


def new_domains(layout: Layout) -> dict[str, str]:
    """Return the failure domains that nodes would get from the changes of a layout, by the names of the nodes."""
    chosen, ids = chosen_domains(layout.db), layout.db.mapping("SELECT name, id FROM node ORDER BY name")
    changed = layout.changed_domains()
    return {name: domain for name, domain in changed.items() if name in ids and ids[name] not in chosen}


def next_voter(layout: Layout) -> str:
    """Return the name of a member that would get a vote because of the changes of a layout, or an empty text."""
    before = domains_by_name(layout.db)
    return "" if _next_voter(layout.db, before) else _next_voter(layout.db, before | new_domains(layout))


def _next_voter(db: Database, domains: dict[str, str]) -> str:
    voters = reported_voters(db)
    members = db.load(MemberRow, "SELECT * FROM member WHERE state = 'member' AND drained = 0 ORDER BY id")
    candidates = tuple(VoterCandidate(m.id, m.name, domains.get(m.name, ""), is_voter=m.id in voters) for m in members)
    change = next_voter_change(candidates, leader="") if voters else None
    return next((member.name for member in members if change and member.id == change.member), "")


def refuse_moving_votes(layout: Layout) -> None:
    """Raise SafetyCheckFailed ``dcim-moves-votes`` if the changes of a layout would move a vote."""
    if name := next_voter(layout):
        detail = phrase(
            "nothing was changed: too many voting nodes would share a failure domain, so the cluster would move a "
            "vote to {name}. No VM stops for that",
            name=name,
        )
        raise SafetyCheckFailed(
            "dcim-moves-votes", detail, hint=phrase("to allow that, repeat the command with --move-votes")
        )
