"""Commands that create, change and delete placement rules."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.parsing.tags import normal_tag
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.tags import nodes_with
from girginosvm.features.network.network.projects import check_project
from girginosvm.features.shared.selector import MATCH_HELP, Match
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.placement_rule.book import Kind
from girginosvm.features.vm.placement_rule.checks import require_possible
from girginosvm.features.vm.placement_rule.queries import PlacementRule, RuleRef, describe, with_selection
from girginosvm.features.vm.placement_rule.records import RESOURCE, StoredRule, encode_list, get_rule, resolve
from girginosvm.features.vm.placement_rule.selection import select_vms
from girginosvm.features.vm.vm.new_hardware import Tag
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since, without_unset

MAX_RULES: Final = 1000
MAX_SELECTED: Final = {"together": 1000, "apart": 1000, "on": 10_000, "not-on": 10_000}
_Text = Annotated[str, msgspec.Meta(min_length=1, max_length=253)]
_Texts = Annotated[tuple[_Text, ...], msgspec.Meta(max_length=256)] | None


def _invalid(pointer: str, detail: Message, hint: str = "") -> Invalid:
    return Invalid("body-invalid", detail, hint=hint, errors=(field_error(pointer, detail),))


@since(level=5, before=lambda tx, rule: rule)
def _answer(tx: Tx, rule: PlacementRule) -> PlacementRule:
    return with_selection(tx, rule)


class _RuleFields(Command, frozen=True, kw_only=True):
    """What a rule selects and demands. None keeps a value."""

    vms: Annotated[_Texts, field("Select these VMs.", flag="vm", resource="vm", separated=True)] = None
    tags: Annotated[
        Annotated[tuple[Tag, ...], msgspec.Meta(max_length=32)] | None,
        field("Select VMs with one of these tags.", flag="tag", separated=True),
    ] = None
    projects: Annotated[_Texts, field("Select VMs of these projects.", flag="project", separated=True)] = None
    plans: Annotated[_Texts, field("Select VMs of these plans.", flag="plan", resource="plan", separated=True)] = None
    match: Annotated[Match | None, field(f"{MATCH_HELP} Initially all.", since=2)] = None
    together: Annotated[bool, field("Keep the VMs on one node. They then migrate together.")] = False
    apart: Annotated[bool, field("Keep the VMs on different nodes.")] = False
    on: Annotated[_Texts, field("Run them only on these nodes: names, or tag:NAME.", separated=True)] = None
    not_on: Annotated[_Texts, field("Never run them on these nodes: names, or tag:NAME.", separated=True)] = None
    soft: Annotated[bool | None, field("Break the rule if no other node can take a VM.")] = None
    enabled: Annotated[bool | None, field("Whether the rule applies.")] = None

    def _kind(self, present: Kind | None = None) -> Kind:
        given: dict[Kind, object] = {
            "together": self.together,
            "apart": self.apart,
            "on": self.on,
            "not-on": self.not_on,
        }
        kinds = [kind for kind, value in given.items() if value]
        if not kinds and present and () not in (self.on, self.not_on):
            return present
        if len(kinds) != 1:
            raise _invalid(
                "/on", phrase("a rule needs exactly one of --together, --apart, --on NODES and --not-on NODES")
            )
        return kinds[0]

    def _store(self, tx: Tx, old: StoredRule, event: str) -> msgspec.Struct:
        if resolve(tx, old.name) not in (None, old.id):
            detail = phrase("there is already a placement rule named {name}", name=old.name)
            raise Conflict("name-taken", detail, errors=(field_error("/name", detail),))
        row = replace(
            self._with_selection(tx, old),
            kind=self._kind(old.kind),
            is_soft=old.is_soft if self.soft is None else self.soft,
            is_enabled=old.is_enabled if self.enabled is None else self.enabled,
        )
        if self.together or self.apart or self.on or self.not_on:
            row = replace(row, node_tags=self._store_nodes(tx, row.id))
        tx.execute("DELETE FROM placement_rule WHERE id = ?", (row.id,))
        tx.insert("placement_rule", **msgspec.structs.asdict(row))
        if self.match:
            tx.execute("DELETE FROM placement_match_any WHERE rule = ?", (row.id,))
        if self.match == "any":
            tx.insert("placement_match_any", rule=row.id)
        if select_vms(tx, row.id, limit=MAX_SELECTED[row.kind] + 1) > MAX_SELECTED[row.kind]:
            detail = phrase(
                "a rule of this kind can select at most {limit} VMs; split it into several rules",
                limit=MAX_SELECTED[row.kind],
            )
            raise _invalid("/vms", detail)
        if row.is_enabled and not self._only_loosens():
            require_possible(tx, row)
        rule: PlacementRule = _answer(tx, describe(tx, row.id))
        names = ("kind", "soft", "enabled", "vms", "tags", "projects", "plans", "nodes", "match")
        settings = {name: value for name in names if (value := getattr(rule, name)) is not msgspec.UNSET}
        tx.event(event, RESOURCE, row.id, event_text(event, name=row.name), settings=settings)
        return without_unset(rule)

    def _only_loosens(self) -> bool:
        """Return whether the request at most makes a rule soft. That is the way out of trouble, and never refused."""
        others = (self.vms, self.tags, self.projects, self.plans, self.match, self.on, self.not_on, self.enabled)
        return self.soft is not False and not (self.together or self.apart) and all(each is None for each in others)

    def _with_selection(self, tx: Tx, old: StoredRule) -> StoredRule:
        for project in self.projects or ():
            check_project(tx, project)
        lists = {
            "vms": self.vms,
            "tags": self.tags and tuple(map(normal_tag, self.tags)),
            "projects": self.projects,
            "plans": self.plans and tuple(get_plan(tx, plan).name for plan in self.plans),
        }
        row = replace(old, **{name: encode_list(values) for name, values in lists.items() if values is not None})
        if all(getattr(row, name) == "[]" for name in lists):
            raise _invalid("/vms", phrase("a rule must select its VMs by name, tag, project or plan"))
        return row

    def _store_nodes(self, tx: Tx, rule: str) -> str:
        """Store the nodes that the request names. Returns its tags of nodes, as the rule stores them."""
        tx.execute("DELETE FROM placement_node WHERE rule = ?", (rule,))
        tags = []
        for text in self.on or self.not_on or ():
            name = normal_tag(text.strip())
            if node := tx.value("SELECT id FROM node WHERE ?1 IN (id, lower(name)) ORDER BY id", (name,)):
                tx.execute("INSERT INTO placement_node VALUES (?, ?) ON CONFLICT DO NOTHING", (rule, node))
            elif nodes_with(tx, [tag := name.removeprefix("tag:")]):
                tags.append(tag)
            else:
                detail = phrase("no node has the name or the tag {name}", name=text)
                raise _invalid("/on" if self.on else "/not_on", detail, "girginosvm node list")
        return encode_list(tags)


@action(
    "POST /v1/placement-rules",
    cli="placement rule create",
    permission="placementrule.change",
    summary="Keep VMs together, apart, on certain nodes or off them",
    audit="create placement rule {name}",
    response=PlacementRule,
    status=201,
    levels=(4, 5),
    positionals=("name",),
    examples=(
        "girginosvm vm placement rule create shop --vm web01,db01 --together",
        "girginosvm vm placement rule create dns --tag dns --apart",
        "girginosvm vm placement rule create fast --project shop --on tag:nvme --soft",
    ),
)
class CreatePlacementRule(_RuleFields, frozen=True, kw_only=True):
    """The rule selects the VMs of --vm, and those that meet all of --tag, --project and --plan; with `--match any`, one
    of them is enough. The rule also applies to matching VMs that are created later. The rule moves no VM: `cluster
    balance status --plan` lists the moves that repair a broken rule."""

    name: Annotated[Name, field("Name of the rule.")]

    def validate(self) -> None:
        lists = {"tags": self.tags, "projects": self.projects, "plans": self.plans}
        for name, values in lists.items():
            if values == () and any(lists.values()):  # it may be a variable that is not set
                raise _invalid(
                    f"/{name}",
                    phrase(
                        "an empty list would not restrict the VMs that the rule selects; if you intend that, leave the "
                        "option out"
                    ),
                )

    def apply(self, tx: Tx) -> msgspec.Struct:
        if tx.value("SELECT count(*) FROM placement_rule") >= MAX_RULES:
            raise _invalid("/name", phrase("there are {count} placement rules, which is the limit", count=MAX_RULES))
        row = StoredRule(id=tx.new_id(), created_index=tx.index, name=self.name, kind=self._kind())
        return self._store(tx, row, "placement-rule.created")


@action(
    "PATCH /v1/placement-rules/{rule}",
    cli="placement rule set",
    permission="placementrule.change",
    summary="Change a placement rule",
    audit="change placement rule {rule}",
    response=PlacementRule,
    levels=(4, 5),
    examples=("girginosvm vm placement rule set shop --soft", "girginosvm vm placement rule set dns --no-enabled"),
)
class ChangePlacementRule(_RuleFields, frozen=True, kw_only=True):
    """Settings that you leave out do not change. A list replaces the old one, and "" empties it."""

    rule: RuleRef
    name: Annotated[Name | None, field("New name.")] = None

    def apply(self, tx: Tx) -> msgspec.Struct:
        old = get_rule(tx, self.rule)
        return self._store(tx, replace(old, name=self.name or old.name), "placement-rule.changed")


@action(
    "DELETE /v1/placement-rules/{rule}",
    cli="placement rule delete",
    permission="placementrule.change",
    summary="Delete a placement rule",
    audit="delete placement rule {rule}",
    response=dict[str, str],
    levels=(4,),
)
class DeletePlacementRule(Command, frozen=True, kw_only=True):
    """Its VMs stay where they are."""

    rule: RuleRef

    def apply(self, tx: Tx) -> dict[str, str]:
        name = get_rule(tx, self.rule).name
        tx.execute("DELETE FROM placement_member WHERE rule = ?", (self.rule,))
        tx.execute("DELETE FROM placement_node WHERE rule = ?", (self.rule,))
        tx.execute("DELETE FROM placement_match_any WHERE rule = ?", (self.rule,))
        tx.execute("DELETE FROM placement_rule WHERE id = ?", (self.rule,))
        tx.event("placement-rule.deleted", RESOURCE, self.rule, event_text("placement-rule.deleted", name=name))
        return {"rule": self.rule, "name": name}
