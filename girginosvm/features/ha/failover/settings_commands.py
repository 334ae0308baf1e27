"""The command that changes the settings of one VM for high availability."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.failover import settings_legacy
from girginosvm.features.ha.failover.policy_commands import change_prepared_vm, failover_settings, require_prepared
from girginosvm.features.ha.failover.responses import VmFailoverSettings
from girginosvm.features.ha.guest_probe import service as guest_probes
from girginosvm.features.ha.planned_move import failback_service as failback
from girginosvm.features.vm.vm.options import get_options
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class VmHaSettings(VmFailoverSettings, frozen=True):
    """``held``: the VM has failed over too often. ``failback``: it returns to its former node by itself."""

    failback: bool = False
    probe: str = "off"
    watchdog: bool = False


@action(
    "POST /v1/vms/{vm}/ha/priority",
    cli="ha set",
    permission="ha.change",
    summary="Change the settings of a VM for high availability",
    audit="change the settings of VM {vm} for high availability",
    response=VmHaSettings,
    levels=(2, 3),
    examples=(
        "girginosvm ha set db01 --priority 10",
        "girginosvm ha set db01 --failback",
        "girginosvm ha set web01 --probe tcp:22 --watchdog",
    ),
    name="SetPriority",
)
class ChangeHaSettings(Command, frozen=True, kw_only=True):
    """Settings that are not given stay as they are. If the standby node lacks the memory for all VMs of a failed host,
    those with a lower priority stay off. `--probe` and `--watchdog` work for any VM, even without `ha protect` and `ha
    arm`."""

    vm: VmRef
    priority: Annotated[int, field("VMs with higher numbers start first; initially 0.", ge=0, le=1000)] | None = None
    failback: Annotated[
        bool | None,
        field("After a failover, migrate the VM back when it has been protected again for 10 minutes.", since=2),
    ] = None
    probe: Annotated[
        Annotated[str, msgspec.Meta(max_length=16)] | None,
        field("tcp:PORT, agent or off. Reset the VM after a minute without any sign of life.", since=2),
    ] = None
    watchdog: Annotated[
        bool | None,
        field("Give the VM a watchdog device at its next start. A service in the guest has to use it.", since=2),
    ] = None

    def validate(self) -> None:
        if all(getattr(self, name) is None for name in self.__struct_fields__ if name != "vm"):
            hint = phrase("girginosvm ha set --help lists the settings")
            raise Invalid("body-invalid", phrase("nothing to change"), hint=hint)
        if self.probe is not None:
            guest_probes.check_probe(self.probe)

    def apply(self, tx: Tx) -> VmFailoverSettings:
        if self.priority is not None:
            change_prepared_vm(tx, self.vm, "vm.priority-set", priority=self.priority)
        if self.failback is not None:
            require_prepared(tx, self.vm)
            failback.set_automatic(tx, self.vm, is_on=self.failback)
        if self.probe is not None:
            guest_probes.set_probe(tx, self.vm, self.probe)
        if self.watchdog is not None:
            guest_probes.set_watchdog(tx, self.vm, enabled=self.watchdog)
        return _all_settings(tx, self.vm)


@since(version=2, before=settings_legacy.all_settings)
def _all_settings(tx: Tx, vm: str) -> VmFailoverSettings:
    return VmHaSettings(
        **msgspec.structs.asdict(failover_settings(tx, vm)),
        failback=failback.is_automatic(tx, vm),
        probe=guest_probes.probe_of(tx, vm),
        watchdog=get_options(tx, vm).watchdog,
    )
