"""Applies the hard rules to a guest that is asked to start on the node that its VM has.

A restart after a crash or a boot, and a reboot, are not checked: the guest was running there, and no user is waiting.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.vm.placement_rule.book import Rule
from girginosvm.features.vm.placement_rule.loading import book_with, load_rule
from girginosvm.features.vm.placement_rule.records import encode_list
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_HARD_RULES: Final = """SELECT rule FROM placement_member JOIN placement_rule ON id = rule
WHERE vm = ? AND NOT is_soft ORDER BY rule"""
# A guest that has shut itself down stays off, although its VM has the power "on".
_RUNNING: Final = """SELECT id FROM vm LEFT JOIN vm_found f ON f.vm = id WHERE id IN (SELECT value FROM json_each(?))
AND (f.state IN ('running', 'paused')
  OR power = 'on' AND NOT ifnull(f.generation = vm.generation AND f.state = 'stopped' AND f.reason = 'shutdown', 0))
ORDER BY id"""


def _no_warning(*_: object) -> Message | None:
    return None


@since(level=5, before=_no_warning)
def check_start(tx: Tx, vm: Vm) -> Message | None:
    """Return the warning for a start that breaks a hard rule, and log it.

    With the safeguard, raises Conflict ``rule-forbids-start`` instead, before any change.
    """
    rule = _broken_rule(tx, vm.id)
    if rule is None:
        return None
    # The name of a rule may tell of other projects. What a node asks for ends in an event, which teams read.
    if tx.actor.is_confined or tx.actor.kind == "node":
        detail = phrase("a hard placement rule does not allow VM {name} to run on its node", name=vm.name)
        hint = phrase("ask an operator of the cluster to move it")
    else:
        detail = phrase(
            "the hard placement rule {rule} does not allow VM {name} to run on its node", rule=rule.name, name=vm.name
        )
        hint = phrase(
            "move it: girginosvm vm migrate {name}; or make the rule soft: "
            "girginosvm vm placement rule set {rule} --soft",
            name=vm.name,
            rule=rule.name,
        )
    if _refuses(tx, rule):
        raise Conflict("rule-forbids-start", detail, hint=hint)
    tx.event("vm.against-rule", "vm", vm.id, event_text("vm.against-rule", name=vm.name))
    return phrase("{reason}, but it is started; {advice}", reason=detail, advice=hint)


def with_warning[Answer: msgspec.Struct](answer: Answer, warning: Message | None) -> Answer:
    """Return an answer that has the fields ``warnings`` and ``warnings_said``, with the result of ``check_start``."""
    if warning is None:
        return answer
    others = msgspec.structs.asdict(answer)["warnings"]
    return msgspec.structs.replace(answer, warnings=(warning.text, *others), warnings_said=(warning,))


def refused_starts(db: Database, vms: Iterable[str]) -> set[str]:
    """Return the VMs that ``check_start`` would refuse, if these were started one after the other."""
    started: set[str] = set()
    refused: set[str] = set()
    for vm in vms:
        rule = _broken_rule(db, vm, started)
        (refused if rule and _refuses(db, rule) else started).add(vm)
    return refused


def _refuses(db: Database, rule: Rule) -> bool:
    """As in a failover, ``together`` gives way: a VM that stays off is of less use to the others."""
    return rule.kind != "together" and is_safeguard_on(db, "start-rules")


def _broken_rule(db: Database, vm: str, also_running: Collection[str] = ()) -> Rule | None:
    """Return a hard rule that the guest would break, and one that can refuse it if there is any."""
    book = book_with(db, [load_rule(db, rule, (vm,)) for rule in db.column(_HARD_RULES, (vm,))])
    if vm not in book.members:
        return None
    node = book.members[vm].node
    running = {*db.column(_RUNNING, (encode_list(book.members),)), *also_running} - {vm}

    def is_broken(rule: Rule) -> bool:
        nodes = {book.members[other].node for other in rule.vms if other in running}
        if rule.kind == "together":
            return bool(nodes) and node not in nodes
        return node in nodes if rule.kind == "apart" else rule.excludes(node)

    return min(filter(is_broken, book.rules), key=lambda rule: rule.kind == "together", default=None)
