"""The command that sets the cluster's defaults for new VMs."""

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.vm_defaults.fields import (
    DefaultFirewall,
    DefaultNetwork,
    DefaultPool,
    DefaultProtection,
    changed_defaults,
)
from girginosvm.features.access.vm_defaults.records import VmDefaults, shown_defaults
from girginosvm.features.access.vm_defaults.service import change_defaults
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vm-defaults",
    cli="vm defaults set",
    permission="defaults.change",
    summary="Set the pool, network, firewall and protection of new VMs",
    audit="change the defaults for new VMs",
    response=VmDefaults,
    levels=(5,),
    examples=("girginosvm vm defaults set --pool ceph --firewall ssh-only --protection on",),
)
class SetVmDefaults(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change, and neither do existing VMs. `project set` and `plan set` have the
    same options. A value in the request for a new VM takes precedence, followed by the default of its project, of its
    plan, and of the cluster.
    """

    pool: DefaultPool = None
    network: DefaultNetwork = None
    firewall: DefaultFirewall = None
    protection: DefaultProtection = None

    def validate(self) -> None:
        if not changed_defaults(self):
            hint = phrase("girginosvm vm defaults set --help lists the settings")
            raise Invalid("body-invalid", phrase("nothing to change"), hint=hint)

    def apply(self, tx: Tx) -> VmDefaults:
        change_defaults(tx, "cluster", changed_defaults(self))
        return shown_defaults(tx, "cluster") or VmDefaults()
