"""Reads the files in JSON or YAML that users write."""

from __future__ import annotations

import re
from typing import Any, Final

import msgspec
import yaml

from girginosvm.core.texts.phrases import phrase

MAX_DEPTH: Final = 8
_LOADER: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)


def parse_document(text: str) -> Any:
    """Return lists, dictionaries and texts. Raises ValueError with the place and the reason.

    All values stay text, since YAML would take a MAC address for a number. Keys are in lower case, with _ for -.
    """
    text = re.sub(r"(?m)^\t+", lambda tabs: "  " * len(tabs[0]), text.removeprefix("\ufeff").replace("\xa0", " "))
    try:
        depth = 0
        for event in yaml.parse(text, _LOADER):
            depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
            if depth > MAX_DEPTH or isinstance(event, yaml.AliasEvent):
                raise ValueError(
                    phrase("aliases (*name) and more than {max_depth} levels are not supported", max_depth=MAX_DEPTH)
                )
        root = yaml.compose(text, _LOADER)
    except yaml.MarkedYAMLError as error:
        place = phrase("line {line}: ", line=error.problem_mark.line + 1) if error.problem_mark else ""
        raise ValueError(
            phrase("it is neither JSON nor YAML: {place}{problem}", place=place, problem=error.problem)
        ) from error
    except yaml.YAMLError as error:
        raise ValueError(phrase("it is neither JSON nor YAML: it has control characters")) from error
    if root is None:
        raise ValueError(phrase("it is empty"))
    return _value(root)


def _value(node: yaml.Node) -> Any:
    if isinstance(node, yaml.SequenceNode):
        return [_value(item) for item in node.value]
    if isinstance(node, yaml.ScalarNode):
        return node.value.strip()
    mapping = {}
    for key, value in node.value:
        name = str(_value(key)).lower().replace("-", "_")
        if name in mapping:
            raise ValueError(
                phrase("line {line} repeats the key {name}", line=key.start_mark.line + 1, name=repr(name[:40]))
            )
        mapping[name] = _value(value)
    return mapping


def describe_error(error: msgspec.ValidationError) -> str:
    """The reason why a part of a document does not have its type."""
    reason, _, place = str(error).replace("`", "").partition(" - at $.")
    reason = reason.removeprefix("Object contains ").removeprefix("Object ").replace("enum ", "")
    return f"{place}: {reason.lower()}" if place else reason
