"""Decides whether a module may create objects, from the database and the time alone."""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

from girginosvm.core import licences
from girginosvm.core.errors import NotLicensed
from girginosvm.core.licences import DAY_MS, ModuleName, Terms
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

GRACE_MS: Final = 30 * DAY_MS
State = Literal["free", "licensed", "grace", "unlicensed", "disabled"]
# When the first node joined that a licence for ?1 nodes does not cover.
_FIRST_EXTRA_NODE: Final = """
SELECT at_ms FROM member WHERE state = 'member' AND NOT witness ORDER BY at_ms, id LIMIT 1 OFFSET ?"""


class VendorKey(Record, frozen=True, kw_only=True):
    """The key that licences are checked with. ``since_ms``: when the cluster began to need licences."""

    public_key: str
    since_ms: int


class Lapse(NamedTuple):
    """Why, and since when, no licence covers a module."""

    since_ms: int
    reason: Message

    @property
    def grace_ends_ms(self) -> int:
        """From then on, the module refuses new objects."""
        return self.since_ms + GRACE_MS


class Status(NamedTuple):
    """A module at one time. ``terms`` are those of its licence, also of one that has expired."""

    state: State
    terms: Terms | None
    lapse: Lapse | None


def vendor_key(db: Database) -> VendorKey | None:
    """Return the vendor's key, or None if all modules are free."""
    return db.load_one(VendorKey, "SELECT * FROM module_key")


def stored_licence(db: Database, module: ModuleName) -> licences.Licence | None:
    """Return the licence of a module. Its signature was checked when it was stored."""
    text = db.value("SELECT licence FROM module WHERE name = ?", (module,))
    return licences.parse(text) if text else None


def is_enabled(db: Database, module: ModuleName) -> bool:
    """Return False if an administrator has disabled the module."""
    return db.one("SELECT 1 FROM module WHERE name = ? AND NOT enabled", (module,)) is None


def status_of(db: Database, module: ModuleName, now_ms: int) -> Status:
    """Return the state of a module at this time."""
    key, licence = vendor_key(db), stored_licence(db, module)
    terms = licence.terms if licence else None
    lapse = _find_lapse(db, key, terms, now_ms) if key else None
    if not is_enabled(db, module):
        return Status("disabled", terms, lapse)
    if lapse is None:
        return Status("licensed" if key else "free", terms, None)
    return Status("grace" if now_ms < lapse.grace_ends_ms else "unlicensed", terms, lapse)


def _find_lapse(db: Database, key: VendorKey, terms: Terms | None, now_ms: int) -> Lapse | None:
    if terms is None:
        return Lapse(key.since_ms, phrase("it has no licence"))
    lapses = []
    if terms.ends_ms <= now_ms:
        lapses.append(Lapse(terms.ends_ms, phrase("its licence expired on {day}", day=terms.expires)))
    if terms.nodes and (joined_ms := db.value(_FIRST_EXTRA_NODE, (terms.nodes,))) is not None:
        reason = phrase("the cluster has more nodes than the {nodes} of its licence", nodes=terms.nodes)
        lapses.append(Lapse(max(joined_ms, key.since_ms), reason))
    return min(lapses, key=lambda lapse: lapse.since_ms, default=None)


def require_module(tx: Tx, module: ModuleName) -> None:
    """Raise NotLicensed unless the module may create objects."""
    status = status_of(tx, module, tx.log_time_ms)
    if status.state == "disabled":
        detail = phrase("this needs the module {module}, which is disabled", module=module)
        raise NotLicensed("module-disabled", detail, hint=f"girginosvm cluster module set --enabled {module}")
    if status.state == "unlicensed" and status.lapse:
        detail = phrase("this needs the module {module}, but {reason}", module=module, reason=status.lapse.reason)
        raise NotLicensed(
            "module-unlicensed", detail, hint=f"girginosvm cluster module set --license {module} --file FILE"
        )
