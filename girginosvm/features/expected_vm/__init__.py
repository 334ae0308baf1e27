"""What a restored cluster knows of its VMs from the backup, and what has become of each since."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Call, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.expected_vm import schema, service

MANIFEST: Final = Feature(
    name="expected_vm",
    schema=schema.CHANGES,
    holdings=(Holding("expected_vm", vm=Call(service.forget), clone=LEFT_OUT, join=LEFT_OUT, restore=Keep()),),
)
