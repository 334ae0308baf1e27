"""What `ha status` and `ha drill` say about UEFI variables that were never reported."""

import contextlib

import pytest

from girginosvm.features.replication.firmware.uefi_service import standby_warnings
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import add_node, create_cluster, create_vm


@pytest.mark.parametrize(
    ("level", "firmware", "codes"),
    [(2, "uefi", ["ha.uefi-upgrade"]), (3, "uefi", ["ha.uefi-missing"]), (3, "bios", [])],
)
def test_vm_without_a_report_has_a_warning_if_it_has_uefi(level: int, firmware: str, codes: list[str]) -> None:
    with contextlib.closing(Engine(level=level)) as engine:
        create_cluster(engine)
        add_node(engine, NODE, firmwares=("bios", "uefi"))
        vm = create_vm(engine, "web", firmware=firmware)["vm"]
        assert [warning.code for warning in standby_warnings(engine.reader, vm, "n2")] == codes
