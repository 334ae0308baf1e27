"""The base class of the commands that change sites, racks, devices or cables."""

from __future__ import annotations

from abc import abstractmethod
from typing import Any, NamedTuple

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.records import Stored, clean_text, key_of
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class Done(NamedTuple):
    """The event of a change, such as ``rack.added``, with the ID of its object and the values for its text."""

    kind: str
    subject: str
    values: dict[str, str]


class Changed(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The object that was added, changed or deleted. ``failure_domains``: those that have changed, by node."""

    id: str
    name: str
    failure_domains: dict[str, str] = {}


class LayoutChange(Command, frozen=True, kw_only=True):
    """A command that changes the layout. ``change`` does not write, so it also shows beforehand what would happen."""

    @abstractmethod
    def change(self, layout: Layout) -> Done:
        """Make the change in memory, or raise the reason why it cannot be made."""

    def validate(self) -> None:
        for name in self.__struct_fields__:
            value = getattr(self, name)
            if isinstance(value, str) and not clean_text(value).isprintable():
                raise _invalid(name, phrase("must not contain control characters"))
            if isinstance(value, str) and name in ("name", "site") and value and not value.strip():
                raise _invalid(name, phrase("must not be empty"))

    def apply(self, tx: Tx) -> Changed:
        layout, before = Layout(tx), domains_by_name(tx)
        kind, subject, values = self.change(layout)
        tx.event(kind, kind.partition(".")[0], subject, event_text(kind, **values))
        layout.write(tx)
        domains = {name: domain for name, domain in domains_by_name(tx).items() if domain != before[name]}
        return Changed(id=subject, name=values["name"], failure_domains=domains)

    def given(self, *names: str) -> dict[str, Any]:
        """Return those of these fields that were given, with clean texts."""
        values = {name: getattr(self, name) for name in names if getattr(self, name) is not None}
        return {name: clean_text(value) if isinstance(value, str) else value for name, value in values.items()}


def with_values[S: Stored](row: S, values: dict[str, Any]) -> S:
    """Return a row with other values. Its key follows its name."""
    key = {"key": key_of(values["name"])} if "name" in values else {}
    return msgspec.structs.replace(row, **values, **key)


def domains_by_name(db: Database) -> dict[str, str]:
    """Return the failure domain of each node by its name; it is empty if the node has none."""
    return db.mapping("SELECT name, ifnull(domain, '') FROM node LEFT JOIN node_domain ON node = id ORDER BY name")


def _invalid(name: str, reason: Message) -> Invalid:
    detail = phrase("{name}: {detail}", name=name, detail=reason)
    return Invalid("body-invalid", detail, errors=(field_error(f"/{name}", reason),))
