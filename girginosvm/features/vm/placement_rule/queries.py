"""Shows placement rules, and whether they hold. Anti-affinity groups are listed with them."""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_names
from girginosvm.features.shared import selector
from girginosvm.features.vm.placement_rule.book import Kind, Rule, RuleBook
from girginosvm.features.vm.placement_rule.contradictions import names_of
from girginosvm.features.vm.placement_rule.loading import book_with, group_rules, load_rule
from girginosvm.features.vm.placement_rule.records import RESOURCE, decode_list, get_rule, selector_of
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database

RuleRef = Annotated[NameOrId, field("The placement rule.", resource=RESOURCE)]
State = Literal["holds", "broken", "at-risk", "moving", "unused", "disabled"]
_MAX_LISTED_VMS: Final = 200
_RULES: Final = """SELECT id, created_index, name, kind, is_soft, is_enabled, '' AS project, '' AS anti_affinity
FROM placement_rule WHERE ?1 = '' OR id IN (SELECT rule FROM placement_member WHERE vm = ?1)
UNION ALL SELECT project || '/' || anti_affinity, min(created_index), project || '/' || anti_affinity, 'apart',
  min(anti_affinity_soft), 1, project, anti_affinity FROM vm WHERE anti_affinity <> ''
  AND (?1 = '' OR (project, anti_affinity) = (SELECT project, anti_affinity FROM vm WHERE id = ?1))
GROUP BY project, anti_affinity"""
_COLUMNS: Final = {"id": "id", "name": "name", "kind": "kind", "soft": "is_soft", "enabled": "is_enabled"}
_NAMED_NODES: Final = "SELECT name FROM placement_node JOIN node ON node.id = node WHERE rule = ? ORDER BY name, id"


class PlacementRule(msgspec.Struct, frozen=True, kw_only=True):
    """``state``: ``at-risk`` if a failover would break it or leave a VM off, ``moving`` while one of its VMs migrates,
    ``unused`` if it selects no VM. ``detail`` names the VMs in question, as does ``detail_said`` for translation.
    ``nodes`` has names, and tags as ``tag:NAME``. ``group``: it is an anti-affinity group, which `vm set` changes.
    ``selection`` says in words which VMs it selects."""

    id: str
    name: str
    kind: Kind
    soft: bool
    enabled: bool = True
    state: State
    detail: str
    message: Message | None = msgspec.field(name="detail_said")
    selected_vms: int
    vms: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    projects: tuple[str, ...] = ()
    plans: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    group: bool = False
    match: selector.Match | msgspec.UnsetType = msgspec.UNSET
    selection: str | msgspec.UnsetType = msgspec.UNSET
    selection_said: Message | msgspec.UnsetType = msgspec.UNSET


class RuleMember(msgspec.Struct, frozen=True, kw_only=True):
    """A VM of a rule. ``state`` is ``holds``, ``broken``, ``at-risk``, or ``moving`` on its way to ``node``."""

    id: str
    name: str
    node: str
    standby: str
    state: State


class PlacementRuleDetails(PlacementRule, frozen=True, kw_only=True):
    """``members``: the first 200 of its VMs, beginning with those that break it."""

    members: list[RuleMember]


class PlacementRules(msgspec.Struct, frozen=True):
    """A page of placement rules."""

    items: list[PlacementRule]
    next: str
    applied_index: int


def state_of(book: RuleBook, rule: Rule) -> tuple[State, Message | None]:
    """Return whether a rule holds, and otherwise for which VMs it does not."""
    if vms := names_of(book, book.misplaced(rule)):
        texts = {
            "together": phrase("not on the node of the other VMs: {vms}", vms=vms),
            "apart": phrase("these VMs share a node: {vms}", vms=vms),
        }
        return "broken", texts.get(rule.kind) or phrase("on a node that the rule excludes: {vms}", vms=vms)
    if vms := names_of(book, book.endangered(rule)):
        if rule.kind == "together":
            return "at-risk", phrase("a failover would separate the VMs, since they lack a common standby node")
        if rule.is_soft:
            return "at-risk", phrase("a failover would break it for {vms}", vms=vms)
        return "at-risk", phrase("it prevents the failover of {vms}", vms=vms)
    if any(book.members[vm].source for vm in rule.vms):
        return "moving", None
    return "holds" if rule.vms else "unused", None


def _summarize(book: RuleBook) -> PlacementRule:
    """Describe the only rule of a book, without its settings."""
    rule = book.rules[0]
    state, text = state_of(book, rule)
    return PlacementRule(
        id=rule.id,
        name=rule.name,
        kind=rule.kind,
        soft=rule.is_soft,
        state=state,
        detail=text.text if text else "",
        message=text,
        selected_vms=len(rule.vms),
    )


def describe(db: Database, rule: str) -> PlacementRule:
    """Return a rule as users see it."""
    row, summary = get_rule(db, rule), _summarize(book_with(db, [load_rule(db, rule)]))
    return msgspec.structs.replace(
        summary,
        enabled=row.is_enabled,
        state=summary.state if row.is_enabled else "disabled",
        vms=selector.names_of(db, decode_list(row.vms)),
        tags=decode_list(row.tags),
        projects=decode_list(row.projects),
        plans=decode_list(row.plans),
        nodes=(*db.column(_NAMED_NODES, (rule,)), *(f"tag:{tag}" for tag in decode_list(row.node_tags))),
    )


def with_selection(db: Database, rule: PlacementRule) -> PlacementRule:
    """Add to a rule how its conditions combine, and its selection in words."""
    chosen = selector_of(db, get_rule(db, rule.id))
    words = selector.describe(db, chosen)
    return msgspec.structs.replace(rule, match=chosen.match, selection=words.text, selection_said=words)


def _describe_group(db: Database, project: str, group: str) -> PlacementRule:
    book = book_with(db, group_rules(db, "project = ? AND anti_affinity = ?", project, group))
    names = sorted(member.name for member in book.members.values())
    return msgspec.structs.replace(_summarize(book), group=True, vms=tuple(names[:_MAX_LISTED_VMS]))


@action(
    "GET /v1/placement-rules",
    cli="placement rule list",
    permission="placementrule.read",
    summary="List the placement rules, and whether they are met",
    response=PlacementRules,
    examples=("girginosvm vm placement rule list", "girginosvm vm placement rule list --vm web01"),
)
class ListPlacementRules(ListQuery, frozen=True, kw_only=True):
    """Anti-affinity groups are listed as rules with the name PROJECT/GROUP."""

    vm: Annotated[str, field("Only the rules that select this VM.", resource="vm", max_length=127)] = ""

    def fetch(self, reader: Reader) -> PlacementRules:
        rows, cursor = fetch_page(reader, _RULES, _COLUMNS, self, sql_params=(self.vm,))
        items = [
            _describe_group(reader, row["project"], group)
            if (group := row["anti_affinity"])
            else with_selection(reader, describe(reader, row["id"]))
            for row in rows
        ]
        return PlacementRules(items, cursor, reader.applied_index)


@action(
    "GET /v1/placement-rules/{rule}",
    cli="placement rule show",
    permission="placementrule.read",
    summary="Show a placement rule with its VMs",
    response=PlacementRuleDetails,
)
class ShowPlacementRule(Query, frozen=True, kw_only=True):
    """Shows the node and the standby node of each VM."""

    etag_rows = (("placement_rule", "id"), ("placement_node", "rule"))
    rule: RuleRef

    def fetch(self, reader: Reader) -> PlacementRuleDetails:
        book, names = book_with(reader, [load_rule(reader, self.rule)]), node_names(reader)
        states: dict[str, State] = {each.id: "moving" for each in book.members.values() if each.source}
        states |= dict.fromkeys(book.endangered(book.rules[0]), "at-risk")
        states |= dict.fromkeys(book.misplaced(book.rules[0]), "broken")
        first = sorted(book.members.values(), key=lambda each: (each.id not in states, each.name, each.id))
        members = [
            RuleMember(
                id=each.id,
                name=each.name,
                node=names.get(each.node, ""),
                standby=names.get(each.standby, ""),
                state=states.get(each.id, "holds"),
            )
            for each in first[:_MAX_LISTED_VMS]
        ]
        rule = with_selection(reader, describe(reader, self.rule))
        return PlacementRuleDetails(**msgspec.structs.asdict(rule), members=members)
