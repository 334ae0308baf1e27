"""Commands that add, change and delete sites."""

from girginosvm.core.action import action
from girginosvm.core.errors import InUse
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.dcim.change import Changed, Done, LayoutChange, with_values
from girginosvm.features.administration.dcim.fields import Address, Description, MoveVotes, PlaceName, SiteRef
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.names import site_named
from girginosvm.features.administration.dcim.records import StoredSite, clean_text, key_of


def find_or_add_site(layout: Layout, name: str) -> StoredSite:
    """Return the site with this name or ID. A new name adds one."""
    site = site_named(layout, name)
    if site is None:
        site = StoredSite(id=layout.new_id(), name=clean_text(name), key=key_of(name))
        layout.sites.put(site)
    return site


def _store(layout: Layout, site: StoredSite, event: str) -> Done:
    layout.sites.put(site)
    layout.check_site(site)
    return Done(event, site.id, {"name": site.name})


@action(
    "POST /v1/dcim/sites",
    cli="dcim site add",
    permission="dcim.change",
    summary="Add a site",
    audit="add site {name}",
    response=Changed,
    status=201,
    levels=(3,),
    examples=('girginosvm dcim site create --name dc1 --postal-address "Esenyurt, İstanbul"',),
)
class AddSite(LayoutChange, frozen=True, kw_only=True):
    """A site is a data center or a server room. `dcim rack create` also adds a site if you give a new site name."""

    name: PlaceName
    address: Address = ""
    description: Description = ""

    def change(self, layout: Layout) -> Done:
        values = self.given("name", "address", "description")
        return _store(layout, StoredSite(id=layout.new_id(), key=key_of(self.name), **values), "site.added")


@action(
    "PATCH /v1/dcim/sites/{site}",
    cli="dcim site set",
    permission="dcim.change",
    summary="Rename or describe a site",
    audit="change site {site}",
    response=Changed,
    levels=(3,),
    examples=("girginosvm dcim site set dc1 --name ist1",),
)
class ChangeSite(LayoutChange, frozen=True, kw_only=True):
    """The failure domains of its nodes follow a new name."""

    site: SiteRef
    name: PlaceName | None = None
    address: Address | None = None
    description: Description | None = None
    move_votes: MoveVotes = False

    def change(self, layout: Layout) -> Done:
        site = with_values(layout.site(self.site), self.given("name", "address", "description"))
        return _store(layout, site, "site.changed")


@action(
    "DELETE /v1/dcim/sites/{site}",
    cli="dcim site rm",
    permission="dcim.change",
    summary="Delete a site",
    audit="delete site {site}",
    response=Changed,
    levels=(3,),
    destructive=True,
)
class RemoveSite(LayoutChange, frozen=True, kw_only=True):
    """Only a site without racks can be deleted."""

    site: SiteRef

    def change(self, layout: Layout) -> Done:
        site = layout.site(self.site)
        if racks := layout.racks.where("site", site.id):
            detail = phrase("cannot delete site {name}: it has racks ({count})", name=site.name, count=len(racks))
            raise InUse("site-in-use", detail, hint=phrase("delete them, or move them to another site"))
        layout.sites.delete(site.id)
        return Done("site.removed", site.id, {"name": site.name})
