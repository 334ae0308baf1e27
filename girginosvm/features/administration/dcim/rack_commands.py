"""Commands that add, change and delete racks."""

from girginosvm.core.action import action
from girginosvm.core.errors import InUse
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.dcim.change import Changed, Done, LayoutChange, with_values
from girginosvm.features.administration.dcim.fields import (
    Description,
    MoveVotes,
    PlaceName,
    RackRef,
    RackRow,
    Room,
    SiteName,
    Units,
)
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.records import DEFAULT_UNITS, StoredRack, key_of
from girginosvm.features.administration.dcim.site_commands import find_or_add_site

_COLUMNS = ("name", "room", "row", "units", "description")


def _store(layout: Layout, rack: StoredRack, event: str) -> Done:
    layout.racks.put(rack)
    layout.check_rack(rack)
    return Done(event, rack.id, {"name": layout.full_name(rack)})


@action(
    "POST /v1/dcim/racks",
    cli="dcim rack add",
    permission="dcim.change",
    summary="Add a rack",
    audit="add rack {name} to site {site}",
    response=Changed,
    status=201,
    levels=(3,),
    examples=("girginosvm dcim rack create --site dc1 --row r1 --name R03 --units 47",),
)
class AddRack(LayoutChange, frozen=True, kw_only=True):
    """Its name is unique in its site. A room or a row exists as long as a rack names it."""

    site: SiteName
    name: PlaceName
    room: Room = ""
    row: RackRow = ""
    units: Units = DEFAULT_UNITS
    description: Description = ""

    def change(self, layout: Layout) -> Done:
        site = find_or_add_site(layout, self.site)
        rack = StoredRack(id=layout.new_id(), site=site.id, key=key_of(self.name), **self.given(*_COLUMNS))
        return _store(layout, rack, "rack.added")


@action(
    "PATCH /v1/dcim/racks/{rack}",
    cli="dcim rack set",
    permission="dcim.change",
    summary="Rename, move or resize a rack",
    audit="change rack {rack}",
    response=Changed,
    levels=(3,),
    examples=("girginosvm dcim rack set R03 --name R04 --room hall-2",),
)
class ChangeRack(LayoutChange, frozen=True, kw_only=True):
    """The failure domain of its nodes follows a new name or site."""

    rack: RackRef
    site: SiteName | None = None
    name: PlaceName | None = None
    room: Room | None = None
    row: RackRow | None = None
    units: Units | None = None
    description: Description | None = None
    move_votes: MoveVotes = False

    def change(self, layout: Layout) -> Done:
        site = {"site": find_or_add_site(layout, self.site).id} if self.site else {}
        return _store(layout, with_values(layout.rack(self.rack), self.given(*_COLUMNS) | site), "rack.changed")


@action(
    "DELETE /v1/dcim/racks/{rack}",
    cli="dcim rack rm",
    permission="dcim.change",
    summary="Delete a rack",
    audit="delete rack {rack}",
    response=Changed,
    levels=(3,),
    destructive=True,
)
class RemoveRack(LayoutChange, frozen=True, kw_only=True):
    """Only a rack without devices can be deleted."""

    rack: RackRef

    def change(self, layout: Layout) -> Done:
        rack = layout.rack(self.rack)
        name = layout.full_name(rack)
        if devices := layout.devices.where("rack", rack.id):
            detail = phrase("cannot delete rack {name}: it has devices ({count})", name=name, count=len(devices))
            raise InUse("rack-in-use", detail, hint=phrase("delete them, or move them to another rack"))
        layout.racks.delete(rack.id)
        return Done("rack.removed", rack.id, {"name": name})
