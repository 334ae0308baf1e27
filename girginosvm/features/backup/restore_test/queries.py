"""The request for the screenshot of a restore test."""

from girginosvm.core.action import AgentRequest, action
from girginosvm.features.backup.vm_backup.service import BackupRef
from girginosvm.features.ha.guest_probe.queries import Screenshot


@action(
    "GET /v1/vm-backups/{backup}/screenshot",
    cli="vm backup screenshot",
    permission="vm.console",
    summary="Get the screen of the guest from the last restore test of a backup",
    response=Screenshot,
)
class ShowRestoreTestScreenshot(AgentRequest, frozen=True, kw_only=True):
    """The command line writes a PNG image to the standard output: `girginosvm vm backup show --screenshot 7c9e
    > boot.png`."""

    backup: BackupRef
