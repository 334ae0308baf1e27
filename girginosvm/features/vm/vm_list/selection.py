"""The options with which a list of VMs takes a selector. Each has its values separated by commas."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec.structs import replace

from girginosvm.core.action import ListQuery
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.selector import MATCH_HELP, Match, Selector
from girginosvm.features.vm.vm_list.source import json_list
from girginosvm.state.reader import Reader

_NAMED_VMS: Final = """WITH wanted AS (SELECT value FROM json_each(?))
SELECT id FROM vm WHERE id IN wanted OR name IN wanted OR project || '/' || name IN wanted ORDER BY id"""


class SelectingList(ListQuery, frozen=True, kw_only=True):
    """A list of VMs. Without any of these options, it has all VMs."""

    tags: Annotated[str, field("Only VMs with one of these tags.", flag="tag", max_length=1400)] = ""
    projects: Annotated[str, field("Only VMs in one of these projects.", flag="project", max_length=4000)] = ""
    plans: Annotated[str, field("Only VMs with one of these plans.", flag="plan", max_length=4000)] = ""
    nodes: Annotated[str, field("Only VMs on one of these nodes.", flag="node", max_length=4000)] = ""
    vms: Annotated[str, field("These VMs, whatever the other options select.", flag="vm", max_length=4000)] = ""
    match: Annotated[Match, field(MATCH_HELP)] = "all"

    def selector(self, reader: Reader) -> Selector | None:
        """Return the selector, or None if no parameter selects VMs. Raises Invalid ``list-invalid``."""
        names = ("tags", "projects", "plans", "nodes", "vms")
        lists = {name: _split(name, text) for name in names if (text := getattr(self, name))}
        if not lists:
            return None
        vms = reader.column(_NAMED_VMS, (json_list(lists["vms"]),)) if self.vms else []
        return replace(Selector(match=self.match), **lists | {"vms": tuple(vms)})


def _split(name: str, text: str) -> tuple[str, ...]:
    values = tuple(dict.fromkeys(value.strip() for value in text.split(",")))
    if "" in values:  # it may be a variable that is not set
        detail = phrase("the list {value} has an empty entry", value=repr(text))
        raise Invalid("list-invalid", detail, errors=(field_error(f"/{name}", detail),))
    return values
