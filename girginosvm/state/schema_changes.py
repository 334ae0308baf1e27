"""Runs the steps that create and change the tables of each feature, when a log entry names them.

The steps of a feature are numbered from 1, only appended, and protected by a checksum. No node runs a step on its own:
``MigrateSchema`` in the log names the missing steps, and every replica runs them in the transaction of that entry. So
all replicas change their tables between the same two entries, and a lost database is rebuilt by the same log.

A node stops applying if its release does not have a named step or has another version of it, or if a step fails. Later
entries need the new tables, and without them the replicas would differ. Steps are tried before they are proposed
(``SqliteStateMachine.schema_command``).

Nothing else is applied during a step, so it leaves the work for existing rows to later entries (``Backfill``).
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Any

import apsw
import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.log_entries import ApplyHalted, UpgradeRequired
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.state import feature_level
from girginosvm.state.schema import BOOTSTRAP
from girginosvm.state.sqlite import fetch_all


class SchemaStep(msgspec.Struct, frozen=True, rename={"feature": "room"}):
    """One step: its feature, its number and the checksum of its SQL."""

    feature: str
    number: int
    checksum: str

    def __str__(self) -> str:
        return f"{self.feature}.{self.number}"


@action("POST /v1/schema", permission="schema.report", summary="Migrate the database", audit="migrate")
class MigrateSchema(Command, frozen=True, kw_only=True):
    """Runs these schema changes on every node, between the same two log entries."""

    steps: tuple[SchemaStep, ...]

    def apply(self, tx: Any) -> object:
        """Raise TypeError. The state machine runs the steps itself, since only it knows them."""
        raise TypeError("the state machine runs MigrateSchema")


def checksum(step: SchemaChange) -> str:
    """Return the SHA-256 of a step's SQL, which detects an edit. A released step must never be edited."""
    backfill = msgspec.structs.astuple(step.backfill) if step.backfill else ()
    return hashlib.sha256("\n".join((step.sql, *backfill)).encode()).hexdigest()


class SchemaChanges:
    """All steps of this release, in the order of the registry."""

    def __init__(self, features: Iterable[Feature]) -> None:
        self._steps = {
            SchemaStep(feature.name, change.number, checksum(change)): change
            for feature in features
            for change in feature.schema
        }

    def initialize(self, db: apsw.Connection, incarnation: str, supported: int) -> None:
        """Create the basic tables in an empty database. Raises Conflict if this release cannot use an existing one."""
        if not fetch_all(db, "SELECT 1 FROM sqlite_schema WHERE name = 'machine_state'"):
            with db:
                db.execute(BOOTSTRAP)
                db.execute("INSERT INTO machine_state VALUES (1, 0, 0, 0, ?, 1, x'')", (incarnation,))
        feature_level.check_supported(db, supported)
        self.check_known(db)

    def check_known(self, db: apsw.Connection) -> None:
        """Check that this release has all steps that were run in the database.

        Raises Conflict ``schema-changed`` if it has another version of one, and ``schema-newer`` if it does not have
        one: an older release must not write tables that it does not know.
        """
        known_numbers = {(step.feature, step.number) for step in self._steps}
        unknown = [step for step in _applied_steps(db) if step not in self._steps]
        for step in unknown:
            if (step.feature, step.number) in known_numbers:
                raise Conflict(
                    "schema-changed", f"the database was created by a development version: migration {step} differs"
                )
        if unknown:
            names = ", ".join(map(str, unknown))
            raise Conflict("schema-newer", f"the database was changed by a newer release: migrations {names}")

    def any_applied(self, db: apsw.Connection) -> bool:
        """Return whether any step has run, so that there are tables for the commands of features."""
        return bool(fetch_all(db, "SELECT 1 FROM migration LIMIT 1"))

    def pending(self, db: apsw.Connection, level: int) -> tuple[SchemaStep, ...]:
        """The steps up to a feature level that have not run yet, in order."""
        applied = set(_applied_steps(db))
        return tuple(step for step, change in self._steps.items() if change.level <= level and step not in applied)

    def first_unknown(self, steps: Iterable[SchemaStep]) -> str:
        """The first of these steps that this release does not have; "" if it has all."""
        return next((str(step) for step in steps if step not in self._steps), "")

    def required_level(self, steps: Iterable[SchemaStep]) -> int:
        """The feature level that these steps of this release need."""
        return max((self._steps[step].level for step in steps), default=1)

    def run(self, db: apsw.Connection, steps: Iterable[SchemaStep]) -> tuple[str, ...]:
        """Run steps inside the caller's transaction and return the names of those that ran.

        Steps that have run already are skipped: two leaders may have proposed the same. Raises ApplyHalted if this
        release does not have a step, if a step before it is missing, or if it fails.
        """
        ran: list[str] = []
        applied = set(_applied_steps(db))
        for step in steps:
            if step in applied:
                continue
            if step not in self._steps:
                raise UpgradeRequired(
                    f"this release does not have migration {step} ({step.checksum[:12]}): upgrade this node"
                )
            last = max((other.number for other in applied if other.feature == step.feature), default=0)
            if step.number != last + 1:
                raise ApplyHalted(
                    f"migration {step} follows {step.feature}.{last}: a migration between them is missing"
                )
            try:
                db.execute(self._steps[step].sql)
                db.execute("INSERT INTO migration VALUES (?, ?, ?)", (step.feature, step.number, step.checksum))
            except apsw.Error as error:
                raise ApplyHalted(f"migration {step} failed: {type(error).__name__}: {error}") from error
            applied.add(step)
            ran.append(str(step))
        return tuple(ran)


def _applied_steps(db: apsw.Connection) -> list[SchemaStep]:
    rows = fetch_all(db, "SELECT room AS feature, number, checksum FROM migration ORDER BY room, number")
    return [SchemaStep(**row) for row in rows]
