"""Runs girginosvm with the patience that an emulated host needs, where each call of LVM takes seconds.

Emulated DRBD copies only a few MiB a second, and no request can ask for a disk below 1 GiB. So the variable
``SMALL_DISKS`` makes disks smaller. The Raft process of each member needs it, because each one computes the sizes.
"""

import os
import sys

from girginosvm.__main__ import main
from girginosvm.core.parsing.units import MIB
from girginosvm.daemon import supervisor
from girginosvm.features.administration.cluster_selftest import vm_steps
from girginosvm.features.shared import work_queue
from girginosvm.features.vm.hardware import disks
from girginosvm.features.vm.snapshot import raw_disks
from girginosvm.features.vm.vm import service
from tests.support.lab import slow_motion

SMALL_DISKS = "LAB_SMALL_DISKS"
SMALL_GIB = 128 * MIB  # more than the 64 MiB from which the acceptance test enlarges its disks

if __name__ == "__main__":
    slow_motion.slow_down_if_asked()
    work_queue.MIN_PATIENCE_S = raw_disks._STANDBY_WAIT_S = 60.0
    if SMALL_DISKS in os.environ:
        service.GIB = disks.GIB = vm_steps.GIB = SMALL_GIB
    supervisor.own_command = lambda *arguments: [sys.executable, "-m", __spec__.name, *arguments]  # for `agent --dev`
    sys.exit(main())
