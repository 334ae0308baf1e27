"""Data center infrastructure management (DCIM): sites, racks, devices and cables, and what fails with each of them."""

from typing import Any, Final

from girginosvm.core.holdings import Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.administration.dcim import (
    cable_commands,
    device_commands,
    impact,
    names,
    queries,
    rack_commands,
    schema,
    site_commands,
)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.dcim.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="dcim",
    resolvers={
        "site": names.find_site_id,
        "rack": names.find_rack_id,
        "device": names.find_device_id,
        "cable": names.find_cable_id,
    },
    object_names={
        "site": "SELECT id, name FROM site",
        "rack": "SELECT id, name FROM rack",
        "device": "SELECT id, name FROM device",
        "cable": "SELECT id, label AS name FROM cable",
    },
    actions=(
        queries.ListSites,
        queries.ShowSite,
        site_commands.AddSite,
        site_commands.ChangeSite,
        site_commands.RemoveSite,
        queries.ListRacks,
        queries.ShowRack,
        rack_commands.AddRack,
        rack_commands.ChangeRack,
        rack_commands.RemoveRack,
        queries.ListDevices,
        queries.ShowDevice,
        device_commands.AddDevice,
        device_commands.ChangeDevice,
        device_commands.RemoveDevice,
        queries.ListCables,
        queries.ShowCable,
        cable_commands.AddCable,
        cable_commands.ChangeCable,
        cable_commands.RemoveCable,
        impact.ShowImpact,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("device", node=Keep()),),
    handlers=_handlers,
    event_messages={
        "site.added": "site {name} was added",
        "site.changed": "site {name} was changed",
        "site.removed": "site {name} was deleted",
        "rack.added": "rack {name} was added",
        "rack.changed": "rack {name} was changed",
        "rack.removed": "rack {name} was deleted",
        "device.added": "device {name} was added in {place}",
        "device.changed": "device {name} was changed, and is in {place}",
        "device.removed": "device {name} was deleted",
        "cable.added": "cable {name} was added",
        "cable.changed": "cable {name} was changed",
        "cable.removed": "cable {name} was deleted",
    },
)
