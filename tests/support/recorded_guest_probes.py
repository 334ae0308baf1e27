"""The part of the recorded log in which a guest hangs, and is reset until its resets are on hold."""

from __future__ import annotations

from girginosvm.features.ha.failover.policy_commands import EndHold
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.ha.guest_probe.commands import ReportGuestProbe, ResetHungGuest
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_guest_probes(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    names = {"image": "tiny", "network": "default", "pool": "default"}
    vm = log.run(CreateVm(name="hangs", node=NODE, **{noun: log.id(noun, name) for noun, name in names.items()}))["vm"]
    log.report_vm(vm, "running", observed_generation=1)
    log.run(ChangeHaSettings(vm=vm, probe="tcp:22", watchdog=True))
    probed = {"vm": vm, "node": NODE, "probe": "tcp:22"}
    log.run(ReportGuestProbe(**probed, state="unanswered"))
    for generation in range(2, 6):
        log.report_vm(vm, "running", observed_generation=generation)
        log.run(ResetHungGuest(**probed, generation=generation, seen_at_ms=log.engine.now_ms))
    log.run(ReportGuestProbe(**probed, state="hung"))
    log.run(EndHold(vm=vm))
    log.run(ChangeHaSettings(vm=vm, probe="off", watchdog=False))
    log.run(DestroyVm(vm=vm, purge=True, force=True))
    log.report_vm(vm, "gone", observed_generation=7)
