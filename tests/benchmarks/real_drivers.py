"""A process on a fake host that imports the real drivers at SIGUSR1, for `idle_memory`. It does not use them."""

import signal
import sys
from importlib import import_module

from girginosvm.__main__ import main

if __name__ == "__main__":
    signal.signal(signal.SIGUSR1, lambda *_: import_module("girginosvm.hypervisor.libvirt.host"))
    sys.exit(main())
