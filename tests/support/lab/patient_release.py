"""Runs girginosvm with the patience that an emulated host needs, where each call of LVM takes seconds."""

import sys

from girginosvm.__main__ import main
from girginosvm.features.shared import work_queue
from girginosvm.features.vm.snapshot import raw_disks

if __name__ == "__main__":
    work_queue.MIN_PATIENCE_S = raw_disks._STANDBY_WAIT_S = 60.0
    sys.exit(main())
