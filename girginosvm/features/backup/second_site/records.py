"""A second site as a record, and what says how VMs are restored there."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import OtherLines
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.state.records import Database, Record


def is_named(names: Collection[str], vm: str, name: str, project: str) -> bool:
    """Return whether a list of VMs by name, project/name or ID has this VM."""
    return any(each in names for each in (vm, name, f"{project}/{name}".lower()))


class Mapping(msgspec.Struct, frozen=True, kw_only=True):
    """How many VMs are restored. ``networks`` and ``pools`` have the name here for each name in the backups.

    ``left_out`` has VMs, by name, project/name or ID. ``with_deleted``: deleted VMs are wanted, too.
    """

    networks: dict[str, str] = {}
    pools: dict[str, str] = {}
    left_out: tuple[str, ...] = ()
    other_lines: OtherLines = "refuse"
    with_deleted: bool | msgspec.UnsetType = msgspec.UNSET  # it is stored only if it is set

    def leaves_out(self, vm: str, name: str, project: str) -> bool:
        """Return whether a VM is not wanted."""
        return is_named(self.left_out, vm, name, project)


class SiteSettings(Mapping, frozen=True, kw_only=True):
    """``restore_test_ms`` is 0 for no tests."""

    scan_ms: int = 3_600_000
    max_age_ms: int = 36 * 3_600_000
    restore_test_ms: int = 30 * 86_400_000


class Site(Record, frozen=True, kw_only=True, rename={"settings_json": "settings"}):
    """A destination of another cluster that this one watches."""

    destination: str
    created_at_ms: int
    settings_json: str
    asked_ms: int

    @property
    def settings(self) -> SiteSettings:
        """What an administrator has set."""
        return msgspec.json.decode(self.settings_json, type=SiteSettings)


def find_site(db: Database, destination: str) -> Site | None:
    """Return the row of a destination, or None."""
    return db.load_one(Site, "SELECT * FROM second_site WHERE destination = ?", (destination,))


def get_site(db: Database, destination: str) -> Site:
    """Return the row of a destination. Raises NotFound ``second-site-missing``."""
    if site := find_site(db, destination):
        return site
    detail = phrase(
        "this cluster is not a second site for destination {name}", name=get_destination(db, destination).name
    )
    raise NotFound("second-site-missing", detail, hint="girginosvm backup site status --destinations")


def all_sites(db: Database) -> list[Site]:
    """Return all rows."""
    return db.load(Site, "SELECT * FROM second_site ORDER BY destination")
