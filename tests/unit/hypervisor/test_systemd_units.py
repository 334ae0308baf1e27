"""What libvirt-guests does, as read from its script and its settings."""

from pathlib import Path

from girginosvm.hypervisor.systemd_units import libvirt_guests_actions


def test_settings_of_libvirt_guests_override_the_defaults_of_its_script(tmp_path: Path) -> None:
    script, settings = files = (tmp_path / "libvirt-guests.sh", tmp_path / "libvirt-guests")
    assert libvirt_guests_actions(files) == ("suspend", "start")
    script.write_text('ON_BOOT="ignore"\nON_SHUTDOWN="shutdown"\nif [ "x$ON_BOOT" != xstart ]; then :; fi\n')
    assert libvirt_guests_actions(files) == ("shutdown", "ignore")
    settings.write_text("#ON_SHUTDOWN=suspend\n  ON_BOOT='start' # as before\n")
    assert libvirt_guests_actions(files) == ("shutdown", "start")
