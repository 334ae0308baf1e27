"""What version 1 of ``ha set`` does differently."""

from girginosvm.features.ha.failover.policy_commands import failover_settings
from girginosvm.features.ha.failover.responses import VmFailoverSettings
from girginosvm.state.tx import Tx


def all_settings(tx: Tx, vm: str) -> VmFailoverSettings:
    """Return only the settings of feature level 2, since the answer is stored."""
    return failover_settings(tx, vm)
