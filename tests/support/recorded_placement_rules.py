"""The part of the recorded log in which placement rules are created, refused, changed and deleted."""

from __future__ import annotations

from girginosvm.features.vm.placement_rule.commands import ChangePlacementRule, CreatePlacementRule, DeletePlacementRule
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_placement_rules(log: LogRecorder) -> None:
    if log.engine.reader.level < 4:
        return
    names = {"image": "tiny", "network": "default", "pool": "default"}
    fields = {noun: log.id(noun, name) for noun, name in names.items()} | {"tags": ("ruled",), "memory_mb": 128}
    log.run(CreatePlacementRule(name="home", tags=("ruled",), on=(NODE,)))
    apart = log.run(CreatePlacementRule(name="apart", tags=("ruled",), apart=True))["id"]
    first = log.run(CreateVm(name="ruled-1", **fields))["vm"]
    log.expect_refusal("rule-forbids", CreateVm(name="ruled-2", **fields))
    log.expect_refusal("rule-impossible", CreatePlacementRule(name="pair", tags=("ruled",), together=True))
    log.run(ChangePlacementRule(rule=apart, soft=True))
    if log.engine.reader.level >= 5:
        log.run(ChangePlacementRule(rule=apart, match="any"))
    second = log.run(CreateVm(name="ruled-2", **fields))["vm"]
    log.run(DeletePlacementRule(rule=apart))
    for vm in (first, second):
        log.run(DestroyVm(vm=vm, purge=True, force=True))
        log.report_vm(vm, "gone", observed_generation=2)
