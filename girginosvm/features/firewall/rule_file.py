"""Reads a file with firewall rules, in JSON or YAML. Pure."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from girginosvm.core.parsing.text import fold_case
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.firewall.rules import MAX_RULES, FirewallPolicy, FirewallRule, invalid

# The words of other firewalls.
_SYNONYMS: Final = {
    "allow": "accept",
    "deny": "drop",
    "ingress": "in",
    "inbound": "in",
    "egress": "out",
    "outbound": "out",
    "all": "any",
}
_KEYWORDS: Final = ("direction", "action", "protocol", "default_in", "default_out")


def parse_rule_file(text: str) -> FirewallPolicy:
    """A policy, a list of rules, or the output of `fw show -f json`. Raises Invalid."""
    from girginosvm.core.parsing.documents import describe_error, parse_document  # YAML is slow to import

    place = "the file"
    try:
        document = parse_document(text)
        fields = _fields({"rules": document} if isinstance(document, list) else document)
        fields = _fields(fields["policy"]) if "policy" in fields and "revision" in fields else fields
        entries = msgspec.convert(fields.pop("rules", []), list[Any])
        if len(entries) > MAX_RULES:
            raise ValueError(
                phrase(
                    "it has {count} rules, and the limit is {max_rules}; a rule can list many addresses",
                    count=len(entries),
                    max_rules=MAX_RULES,
                )
            )
        policy, rules = msgspec.convert(fields, FirewallPolicy), []
        for number, entry in enumerate(entries, 1):
            place = f"rule {number}"
            rules.append(msgspec.convert({name: _text(value) for name, value in _fields(entry).items()}, FirewallRule))
    except msgspec.ValidationError as error:
        raise invalid("/document", f"{place}: {describe_error(error)}") from error
    except ValueError as error:
        raise invalid("/document", f"{place}: {error}") from error
    return msgspec.structs.replace(policy, rules=tuple(rules))


def _fields(entry: Any) -> dict[str, Any]:
    fields = msgspec.convert(entry, dict[str, Any])
    words = {name: fold_case(str(fields[name])) for name in _KEYWORDS if name in fields}
    return fields | {name: _SYNONYMS.get(word, word) for name, word in words.items()}


def _text(value: Any) -> Any:
    """A list as one text. An empty one must not come to mean everything."""
    return (",".join(map(str, value)) or ",") if isinstance(value, list) else value
