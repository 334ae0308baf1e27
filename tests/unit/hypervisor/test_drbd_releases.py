"""Which releases of DRBD a failover may rely on."""

from contextlib import nullcontext

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.drbd import kernel_module

REFUSED = ("9.0.32", "9.1.23", "9.2.18", "9.3.2")


@pytest.mark.parametrize("release", [*REFUSED, "8.4.11", "9.2.19", "9.3.3", "9.4.0", "10.0.0"])
def test_only_releases_whose_copies_can_differ_are_refused(release, tmp_path, monkeypatch):
    (tmp_path / "drbd").write_text(f"version: {release} (api:2/proto:118-124)\n")
    monkeypatch.setattr(kernel_module, "_STATUS", tmp_path / "drbd")
    with pytest.raises(HostError, match=release) if release in REFUSED else nullcontext():
        kernel_module.require_safe_for_failover()
