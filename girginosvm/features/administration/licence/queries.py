"""Lists modules with their licences, and the changes of them."""

from typing import Annotated, ClassVar

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import field
from girginosvm.core.licences import MODULE_NAMES, ModuleName
from girginosvm.core.texts.messages import Message
from girginosvm.features.administration.event.queries import events_about
from girginosvm.features.administration.event.responses import Events
from girginosvm.features.administration.licence import service
from girginosvm.features.administration.licence.catalogue import MODULES
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database


class Module(msgspec.Struct, frozen=True, kw_only=True):
    """A part of the product that can be switched off. ``state``: `free` without a vendor's key; `licensed`; `grace`
    while it still works without a valid licence, until ``grace_ends_at``; `unlicensed` after that; `disabled`.
    ``problem`` says why no licence covers it. ``expires``: the last day of its licence. ``nodes``: how many nodes the
    licence is for; 0: any number."""

    name: ModuleName
    description: str
    enabled: bool
    state: service.State
    licensee: str
    expires: str
    nodes: int | None
    grace_ends_at: str | None
    problem: str
    problem_said: Message | None


class Modules(msgspec.Struct, frozen=True):
    """``key``: the vendor's public key in hexadecimal digits; empty if all modules are free."""

    items: list[Module]
    key: str


def describe(db: Database, name: ModuleName, now_ms: int) -> Module:
    """Return a module as the API shows it."""
    state, terms, lapse = service.status_of(db, name, now_ms)
    return Module(
        name=name,
        description=MODULES[name].description,
        enabled=state != "disabled",
        state=state,
        licensee=terms.licensee if terms else "",
        expires=terms.expires if terms else "",
        nodes=terms.nodes if terms else None,
        grace_ends_at=rfc3339(lapse.grace_ends_ms) if lapse else None,
        problem=lapse.reason.text if lapse else "",
        problem_said=lapse.reason if lapse else None,
    )


@action("GET /v1/modules", cli="module list", permission="module.read", summary="List modules", response=Modules)
class ListModules(Query, frozen=True, kw_only=True):
    """A module that is disabled or unlicensed refuses new objects. What exists keeps working."""

    etag_rows: ClassVar[tuple[tuple[str, str], ...]] = (("module_key", "one"),)

    def fetch(self, reader: Reader) -> Modules:
        key = service.vendor_key(reader)
        items = [describe(reader, name, reader.log_time_ms) for name in MODULE_NAMES]
        return Modules(items, key.public_key if key else "")


@action(
    "GET /v1/modules/audit",
    cli="module audit",
    permission="module.read",
    summary="List the changes of modules and licences, newest first",
    response=Events,
    examples=("girginosvm cluster module list --history --limit 50",),
)
class ListModuleEvents(ListQuery, frozen=True, kw_only=True):
    """They are a part of the event log, and are kept as long as other events."""

    sort: Annotated[str, field("Field to sort by; `-` before it for descending order.", max_length=64)] = "-index"

    def fetch(self, reader: Reader) -> Events:
        return events_about(reader, "module", self)
