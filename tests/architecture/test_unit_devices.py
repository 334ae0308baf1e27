"""A service may use a device even if its module is loaded after the start of the service.

systemd looks up a path such as ``/dev/kvm``, or a class such as ``char-drm``, at the start, and ignores a missing one.
``tests/e2e/test_kvm_service.py`` compares the numbers with those of a kernel.
"""

import re

from tests.support.unit_devices import allowed_devices


def test_each_device_is_allowed_by_its_numbers_and_has_its_name_in_a_comment() -> None:
    devices = allowed_devices() - {("block-*", ""), ("char-tpm", "")}  # the class tpm is in no module
    assert ("/dev/char/10:232", "/dev/kvm") in devices
    assert [device for device, name in devices if not (name and re.fullmatch(r"/dev/char/\d+:\d+", device))] == []
