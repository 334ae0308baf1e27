"""The manifest of the feature ``vm_defaults``, with its table."""

from typing import Final

from girginosvm.core.holdings import Call, Holding
from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.features.access.vm_defaults import commands, service

# `owner` is the ID of a project, the name of a plan, or empty for the cluster. An empty value is no default. Below
# feature level 5, the pool and the network named "default" are the defaults, so an upgrade stores them.
_TABLE: Final = """
CREATE TABLE vm_default (
  scope TEXT NOT NULL, owner TEXT NOT NULL, pool TEXT NOT NULL, network TEXT NOT NULL, firewall TEXT NOT NULL,
  protection TEXT NOT NULL, one TEXT NOT NULL DEFAULT '1', PRIMARY KEY (scope, owner)
) STRICT, WITHOUT ROWID;
INSERT INTO vm_default VALUES ('cluster', '', 'default', 'default', '', '', '1');
"""

MANIFEST: Final = Feature(
    name="vm_defaults",
    actions=(commands.SetVmDefaults,),
    schema=(SchemaChange(1, _TABLE, level=5),),
    admin_permissions=("defaults.change",),
    holdings=(
        Holding(
            "vm_default",
            pool=Call(service.forget_pool),
            network=Call(service.forget_network),
            project=Call(service.forget_project),
        ),
    ),
    event_messages={
        "vm-defaults.changed.cluster": "the cluster's defaults for new VMs were changed: {what}",
        "vm-defaults.changed.project": "the defaults for new VMs of project {name} were changed: {what}",
        "vm-defaults.changed.plan": "the defaults for new VMs of plan {name} were changed: {what}",
    },
)
