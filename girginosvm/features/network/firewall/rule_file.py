"""Reads a file with firewall rules, in JSON or YAML. Pure."""

from __future__ import annotations

import typing
from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.fields import Name
from girginosvm.core.host.network_types import Verdict
from girginosvm.core.parsing.document_fields import read_keys, read_value, read_words, without_missing, without_nulls
from girginosvm.core.parsing.rule_fields import read_rule
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.firewall.rules import MAX_GROUPS, MAX_RULES, FirewallPolicy, FirewallRule, invalid

_RULE_TYPES: Final = typing.get_type_hints(FirewallRule, include_extras=True)
_POLICY_TYPES: Final[dict[str, Any]] = {
    "rules": list[Any],
    "groups": Annotated[tuple[Name, ...], msgspec.Meta(max_length=MAX_GROUPS)],
    "default_in": Verdict,
    "default_out": Verdict,
}


def parse_rule_file(text: str) -> FirewallPolicy:
    """Read a policy, a list of rules, or the output of `fw show` or `fw group show`. Raises Invalid."""
    from girginosvm.core.parsing.documents import parse_document  # YAML is slow to import

    place, rules = phrase("the file"), []
    try:
        fields = _read_policy(_policy_in(parse_document(text)))
        for number, entry in enumerate(fields.pop("rules", ()), 1):
            place = phrase("rule {number}", number=number)
            rule = {name: read_value(name, value, _RULE_TYPES[name]) for name, value in read_rule(entry).items()}
            rules.append(FirewallRule(**rule))
    except ValueError as error:
        raise invalid("/document", phrase("{place}: {reason}", place=place, reason=error)) from error
    return FirewallPolicy(rules=tuple(rules), **fields)


def _policy_in(document: Any) -> Any:
    """Return the part of a file that is the policy."""
    if isinstance(document, list):
        return {"rules": document}
    if isinstance(document, dict) and {"policy", "revision"} <= document.keys():  # fw show
        return document["policy"]
    if isinstance(document, dict) and {"id", "rules"} <= document.keys():  # fw group show
        shown_only = ("id", "name", "vms", "enforced", "enforced_only", "enforced_except")
        return {name: value for name, value in document.items() if name not in shown_only}
    return document


def _read_policy(policy: Any) -> dict[str, Any]:
    """Return the fields of a policy. Its rules are still as they were written."""
    fields = read_keys(without_nulls(policy, ("rules",)), _POLICY_TYPES, {"group": "groups"})
    fields = without_missing(fields, ("groups", "default_in"))
    if "groups" in fields:
        fields["groups"] = read_words("groups", fields["groups"])
    fields = {name: read_value(name, value, _POLICY_TYPES[name]) for name, value in fields.items()}
    if len(fields.get("rules", ())) > MAX_RULES:
        raise ValueError(
            phrase(
                "it has {count} rules, and the limit is {max_rules}; a rule can list many addresses",
                count=len(fields["rules"]),
                max_rules=MAX_RULES,
            )
        )
    return fields
