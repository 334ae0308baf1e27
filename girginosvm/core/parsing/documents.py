"""Reads the files in JSON or YAML that users write."""

from __future__ import annotations

import json
import re
from typing import Any, Final

import yaml

from girginosvm.core.parsing.document_fields import with_nulls
from girginosvm.core.parsing.text import fold_case
from girginosvm.core.texts.phrases import phrase

MAX_DEPTH: Final = 8
_MAX_YAML_VALUES: Final = 50_000  # more addresses than fit into one command
_LOADER: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
_YAML_NULL: Final = ("", "~", "null", "Null", "NULL")


class _JsonObject(tuple[tuple[str, Any], ...]):
    """The members of an object, including those with a repeated key."""

    __slots__ = ()


def parse_document(text: str) -> Any:
    """Return lists, dictionaries, texts, and None for a missing value. Raises ValueError with the place and the reason.

    All values stay text, since YAML would take a MAC address for a number. Keys are in lower case, with _ for -.
    A text is empty only if it was written as "".
    """
    text = text.removeprefix("\ufeff")
    try:
        root = json.loads(text, object_pairs_hook=_JsonObject, parse_int=str, parse_float=str, parse_constant=str)
    except RecursionError:
        raise _unsupported() from None
    except json.JSONDecodeError:
        document = _parse_yaml(text)
    else:
        document = _from_json(root, 0)
    if document is None:
        raise ValueError(phrase("it is empty"))
    return document


def _from_json(value: Any, depth: int) -> Any:
    if isinstance(value, str):
        return _text(value)
    if value is None or isinstance(value, bool):
        return None if value is None else json.dumps(value)
    if depth == MAX_DEPTH:
        raise _unsupported()
    if isinstance(value, list):
        return [_json_entry(entry, number, depth + 1) for number, entry in enumerate(value, 1)]
    mapping = {}
    for key, member in value:
        if (name := _key(key)) in mapping:
            raise ValueError(phrase("the key {name} occurs twice", name=repr(name[:40])))
        mapping[name] = _from_json(member, depth + 1)
    return with_nulls(mapping, tuple(_key(key) for key, member in value if member is None))


def _json_entry(entry: Any, number: int, depth: int) -> Any:
    """Read an entry of a list. The JSON decoder does not tell lines, so errors have its number."""
    try:
        return _from_json(entry, depth)
    except ValueError as error:
        place = phrase("entry {number}", number=number)
        raise ValueError(phrase("{place}: {reason}", place=place, reason=error)) from error


def _parse_yaml(text: str) -> Any:
    text = re.sub(r"(?m)^\t+", lambda tabs: "  " * len(tabs[0]), text.replace("\xa0", " "))
    try:
        _check_yaml(text)
        root = yaml.compose(text, _LOADER)
    except yaml.MarkedYAMLError as error:
        place = phrase("line {line}: ", line=error.problem_mark.line + 1) if error.problem_mark else ""
        raise ValueError(
            phrase("it is neither JSON nor YAML: {place}{problem}", place=place, problem=error.problem)
        ) from error
    except (yaml.YAMLError, UnicodeError) as error:
        raise ValueError(phrase("it is neither JSON nor YAML: it has control characters")) from error
    return None if root is None else _from_yaml(root)


def _check_yaml(text: str) -> None:
    """Check the structure before a tree is built, which needs some 300 bytes for each value."""
    depth = 0
    for count, event in enumerate(yaml.parse(text, _LOADER)):
        depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
        if depth > MAX_DEPTH or isinstance(event, yaml.AliasEvent):
            raise _unsupported()
        if count > _MAX_YAML_VALUES:
            raise ValueError(
                phrase("too many values; at most {max_values} are allowed", max_values=f"{_MAX_YAML_VALUES:,}")
            )
        _reject_tag(event)


def _reject_tag(event: Any) -> None:
    """Refuse ``! 192.0.2.7``. It means "not" in other firewalls, and YAML would drop the sign."""
    tag = getattr(event, "tag", None)
    if tag and not tag.startswith("tag:yaml.org,2002:"):
        line = event.start_mark.line + 1
        raise ValueError(phrase("line {line}: ! begins a YAML tag, and cannot negate a value; remove it", line=line))


def _from_yaml(node: yaml.Node) -> Any:
    if isinstance(node, yaml.SequenceNode):
        return [_from_yaml(item) for item in node.value]
    if isinstance(node, yaml.ScalarNode):
        return None if _is_null(node) else _text(node.value)
    mapping = {}
    for key, value in node.value:
        line = key.start_mark.line + 1
        if not isinstance(key, yaml.ScalarNode):
            raise ValueError(phrase("line {line}: a key must be a word; is this an unfilled template?", line=line))
        if (name := _key(key.value)) in mapping:
            raise ValueError(phrase("line {line} repeats the key {name}", line=line, name=repr(name[:40])))
        mapping[name] = _from_yaml(value)
    return with_nulls(mapping, tuple(_key(key.value) for key, value in node.value if _is_null(value) and value.value))


def _is_null(node: yaml.Node) -> bool:
    return isinstance(node, yaml.ScalarNode) and node.style not in ("'", '"') and node.value in _YAML_NULL


def _key(text: str) -> str:
    return fold_case(text).replace("-", "_")


def _text(text: str) -> str | None:
    """Return a text without the blanks around it, or None if it has blanks only."""
    if "\0" in text:
        raise ValueError(phrase("must not contain a NUL character"))
    if re.search("[\\ud800-\\udfff]", text):
        raise ValueError(phrase("a text has only half of a Unicode character (a surrogate); remove it"))
    return None if text.isspace() else text.strip()


def _unsupported() -> ValueError:
    return ValueError(phrase("aliases (*name) and more than {max_depth} levels are not supported", max_depth=MAX_DEPTH))
