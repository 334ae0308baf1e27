"""What identifies the VM of ``girginosvm selftest --host`` on a host.

The cluster never learns of this VM: drivers do not list it, and reconcilers leave its bridge alone. The names are
fixed, so that each test finds what a killed one has left.
"""

from typing import Final

SELFTEST_VM: Final = "5e1f7e57-0000-4000-8000-000000000000"
SELFTEST_BRIDGE: Final = "br-gvmselftest"
# The guest of a drill with the depth `boot` is hidden in the same way.
DRILL_VM: Final = "d7111000-0000-4000-8000-000000000000"
TRIAL_VMS: Final = (SELFTEST_VM, DRILL_VM)
