"""Selects VMs by tags, projects, plans, nodes and names, for lists, batches, placement rules and backup policies.

A VM meets a condition if it has one of the condition's values. ``match`` says whether it must meet all conditions, or
any. The VMs that a selector names are selected in either case.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

import msgspec

from girginosvm.core.parsing.tags import normal_tag
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database

Match = Literal["all", "any"]
MATCH_HELP: Final = "Whether a VM must meet all of the options that select VMs, or any of them."
_MAX_NAMES: Final = 10
# The conditions on a row ``vm``. ``{values}`` is a JSON array; to search its text is much faster than to parse it.
_CONDITIONS: Final = {
    "tags": "(vm.tags <> '[]' AND EXISTS "
    "(SELECT 1 FROM json_each(vm.tags) tag WHERE instr({values}, json_quote(lower(tag.value)))))",
    "projects": "vm.project IN (SELECT value FROM json_each({values}))",
    "plans": "{plan} IN (SELECT value FROM json_each({values}))",
    "nodes": "vm.node IN (SELECT node.id FROM json_each({values}) JOIN node ON value IN (node.id, node.name))",
}
_EXACT_TAGS: Final = "EXISTS (SELECT 1 FROM json_each(vm.tags) tag WHERE instr({values}, json_quote(tag.value)))"
PLAN: Final = "ifnull((SELECT options ->> 'plan' FROM vm_option o WHERE o.vm = vm.id), '')"
_NAMES: Final = """SELECT iif(project = 'default' AND (SELECT count(*) FROM vm twin WHERE twin.name = vm.name) = 1,
  name, project || '/' || name) FROM vm WHERE id IN (SELECT value FROM json_each(?)) ORDER BY name, id"""


class Selector(msgspec.Struct, frozen=True, kw_only=True):
    """A selection of VMs. An empty one selects none. ``vms`` has IDs.

    ``has_exact_tags``: the letter case of tags matters, as in backup policies whose selection is from before 0.5.0.
    """

    everything: bool = False
    vms: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    projects: tuple[str, ...] = ()
    plans: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    match: Match = "all"
    has_exact_tags: bool = False

    @property
    def conditions(self) -> dict[str, tuple[str, ...]]:
        """The values of each condition that has any."""
        return {name: values for name in _CONDITIONS if (values := getattr(self, name))}


class Condition(NamedTuple):
    """An SQL condition, usually on the table ``vm``, with the values of its parameters."""

    sql: str
    values: tuple[str | int, ...] = ()

    def also(self, sql: str, *values: str | int) -> Condition:
        """Return the condition that both this and the other one hold."""
        return Condition(f"{self.sql} AND {sql}", (*self.values, *values))


def condition(selector: Selector) -> Condition:
    """Return the condition that the selected rows of ``vm`` meet."""
    if selector.everything:
        return Condition("true")
    templates, given = dict(_CONDITIONS), selector.conditions
    if selector.has_exact_tags:
        templates["tags"] = _EXACT_TAGS
    elif selector.tags:
        given["tags"] = tuple(map(normal_tag, selector.tags))
    joined = (" AND " if selector.match == "all" else " OR ").join(templates[name] for name in given)
    sql, lists = joined.format(values="?", plan=PLAN) or "false", list(given.values())
    if selector.vms:
        sql, lists = f"{sql} OR vm.id IN (SELECT value FROM json_each(?))", [*lists, selector.vms]
    return Condition(f"({sql})", tuple(map(_as_json, lists)))


def stored_condition(row: str, *, matches_any: str) -> str:
    """Return the SQL for selectors that are rows of a table, so that one statement tries many of them.

    ``row`` has ``vms``, ``tags`` in lower case, ``projects`` and ``plans`` as JSON. The row ``vm`` needs ``plan``.
    """
    names = ("projects", "tags", "plans")
    each = {name: _CONDITIONS[name].format(values=f"{row}.{name}", plan="vm.plan") for name in names}
    has_conditions = f"{' || '.join(f'{row}.{name}' for name in names)} <> '{'[]' * len(names)}'"
    meets_all = " AND ".join(f"({row}.{name} = '[]' OR {sql})" for name, sql in each.items())
    meets = f"iif({matches_any}, {' OR '.join(each.values())}, {meets_all})"
    return f"(instr({row}.vms, json_quote(vm.id)) OR {has_conditions} AND {meets})"


def has_tag(tag: str) -> str:
    """Return the SQL condition that ``vm`` has a tag with a built-in meaning, such as ``no-backup``."""
    return _CONDITIONS["tags"].format(values=f"'{_as_json([normal_tag(tag)])}'")


def count_vms(db: Database, among: Condition) -> int:
    """Return how many VMs meet the condition."""
    return int(db.value(f"SELECT count(*) FROM vm WHERE {among.sql}", among.values))


def names_of(db: Database, vms: Sequence[str]) -> tuple[str, ...]:
    """Return the names of the VMs with these IDs, as commands accept them."""
    return tuple(db.column(_NAMES, (_as_json(vms),))) if vms else ()


def describe(db: Database, selector: Selector) -> Message:
    """Return a selection in words, such as "VMs with the tag db and in the project shop"."""
    if selector.everything:
        return phrase("all VMs")
    names = names_of(db, selector.vms)
    named = _describe_condition("vms", names, selector) if names else None
    parts = [_describe_condition(name, values, selector) for name, values in selector.conditions.items()]
    if not parts:
        return named or phrase("no VMs")
    *others, joined = parts
    for part in reversed(others):
        if selector.match == "all":
            joined = phrase("{condition} and {others}", condition=part, others=joined)
        else:
            joined = phrase("{condition} or {others}", condition=part, others=joined)
    matching = phrase("VMs {conditions}", conditions=joined)
    return phrase("{named}, and also {matching}", named=named, matching=matching) if named else matching


def _describe_condition(name: str, values: Sequence[str], selector: Selector) -> Message:
    names = ", ".join([*values[:_MAX_NAMES], *(["..."] if len(values) > _MAX_NAMES else [])])
    one, several = {
        "tags": (phrase("with the tag {names}", names=names), phrase("with one of the tags {names}", names=names)),
        "projects": (
            phrase("in the project {names}", names=names),
            phrase("in one of the projects {names}", names=names),
        ),
        "plans": (phrase("with the plan {names}", names=names), phrase("with one of the plans {names}", names=names)),
        "nodes": (phrase("on the node {names}", names=names), phrase("on one of the nodes {names}", names=names)),
        "vms": (phrase("the VM {names}", names=names), phrase("the VMs {names}", names=names)),
    }[name]
    text = one if len(values) == 1 else several
    if name == "tags" and selector.has_exact_tags:
        return phrase("{condition} (in this letter case)", condition=text)
    return text


def _as_json(values: Sequence[str]) -> str:
    return msgspec.json.encode(values).decode()
