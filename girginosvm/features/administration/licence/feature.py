"""The manifest of the feature ``module``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.administration.licence import catalogue, commands, gates, queries, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.licence.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="module",
    actions=(
        queries.ListModules,
        queries.ListModuleEvents,
        commands.EnableModule,
        commands.DisableModule,
        commands.SetLicence,
        commands.SetVendorKey,
        commands.RemoveVendorKey,
    ),
    schema=schema.CHANGES,
    resolvers={"module": catalogue.find_name},
    object_names={"module": "SELECT '' AS id, '' AS name WHERE false"},  # it has no ID
    admin_permissions=("module.change",),
    handlers=_handlers,
    before_command=gates.check_command,
    event_messages={
        "module.enabled": "module {name} was enabled",
        "module.disabled": "module {name} was disabled",
        "module.licensed": "module {name} got a licence until {expires}",
        "module.licence-removed": "the licence of module {name} was removed",
        "module.key-set": "licences are checked with the key {key}",
        "module.key-removed": "the key for licences was removed: all modules are free",
    },
)
