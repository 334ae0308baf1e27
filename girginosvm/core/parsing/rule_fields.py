"""Reads one firewall rule as users write it, for rule files and for the option ``--rule`` alike."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.host.network_types import Direction, IpProtocol, Verdict
from girginosvm.core.parsing.document_fields import read_keys, read_list, read_value, without_missing
from girginosvm.core.parsing.text import parse_choice
from girginosvm.core.texts.phrases import phrase

PORT_PROTOCOLS: Final = ("tcp", "udp", "sctp")
RULE_KEYS: Final = ("direction", "action", "protocol", "ports", "source", "destination", "comment")
_TYPES: Final[dict[str, Any]] = {"direction": Direction, "action": Verdict, "protocol": IpProtocol, "comment": str}


def read_rule(entry: Any) -> dict[str, str]:
    """Return the fields of a rule that ``parse_document`` has read, as the API takes them. Raises ValueError."""
    fields = read_keys(entry, RULE_KEYS)
    rule = {name: _read_field(name, value) for name, value in without_missing(fields, _unused_keys(fields)).items()}
    if rule.keys() <= {"comment"}:
        raise ValueError(phrase("the rule is empty; to accept everything, write the protocol any"))
    return rule


def _unused_keys(fields: dict[str, Any]) -> list[str]:
    """Return the keys that cannot narrow this rule, so that they need no value."""
    is_outgoing = parse_choice(str(fields.get("direction")), ("out",)) == "out"
    has_no_ports = parse_choice(str(fields.get("protocol", "tcp")), PORT_PROTOCOLS) not in PORT_PROTOCOLS
    return ["comment", "source" if is_outgoing else "destination", *(["ports"] if has_no_ports else [])]


def _read_field(name: str, value: Any) -> str:
    if name in _TYPES:
        return str(read_value(name, value, _TYPES[name]))
    text = ",".join(read_list(name, value))
    return text or ("," if isinstance(value, list) else "")  # an empty list must not come to mean everything
