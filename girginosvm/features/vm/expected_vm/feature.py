"""The manifest of the feature ``expected_vm``."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.expected_vm import lost_settings, schema, service

MANIFEST: Final = Feature(
    name="expected_vm",
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "expected_vm",
            vm=Call(service.forget),
            project=Block(
                phrase("these VMs are missing since the restore"),
                hint="girginosvm cluster restored",
                named_by="name",
                where="state = 'missing' AND project = (SELECT name FROM project WHERE id = ?1)",
            ),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            restore=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding(
            "lost_settings",
            vm=Keep(),
            node=Call(lost_settings.keep_for_node),
            restore=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding(
            "lost_row",
            vm=Keep(),
            project=Delete(
                where="vm IN (SELECT vm FROM lost_row WHERE part IN ('vm', 'last_settings') "
                "AND content ->> 'project' = (SELECT name FROM project WHERE id = ?1))"
            ),
            restore=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    event_messages={"vm.return-remark": "VM {name} has returned; {remark}"},
)
