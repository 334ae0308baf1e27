"""Each option of a VM is declared, and the declarations give what the releases have stored."""

import msgspec

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.features.vm.vm.options import OPTIONS, VmOptions, options_after, options_of
from tests.support.changed_options import CHANGED_OPTIONS

# The options of 0.3.0. Later ones do not change what is expected here.
RELEASED = CHANGED_OPTIONS.without(options_after(3))


def names_in(options: VmOptions) -> str:
    return " ".join(msgspec.to_builtins(options))


def test_each_field_is_declared_once() -> None:
    assert sorted(option.name for option in OPTIONS) == sorted(VmOptions.__struct_fields__), "add it to OPTIONS"
    assert options_after(HIGHEST_SUPPORTED) == ()


def test_example_changes_each_field() -> None:
    assert tuple(msgspec.to_builtins(CHANGED_OPTIONS)) == VmOptions.__struct_fields__


def test_level_2_stores_the_options_of_its_release() -> None:
    stored = CHANGED_OPTIONS.without(options_after(2))
    assert names_in(stored) == "limits iso boots_iso instance network_only plan secure_boot tpm"


def test_saved_memory_names_the_options_as_released() -> None:
    assert " ".join(RELEASED.for_saved_memory()) == "secure-boot tpm interfaces-3 watchdog drivers windows sata e1000e"
    assert VmOptions().for_saved_memory() == ()


def test_system_of_a_snapshot_keeps_the_released_order() -> None:
    names = [name for name in options_of("setup", "user-data", "platform") if name not in options_after(3)]
    assert " ".join(names) == "instance is_clone network_only has_reset_hook was_adopted os disk_bus nic_model"


def test_released_options_keep_their_subject() -> None:
    subjects = {
        "vm": "limits plan has_seed_last watchdog",
        "state": "interface_changes throttled_mbit_s",
        "drive": "iso boots_iso second_iso",
        "firmware": "secure_boot tpm",
        "platform": "os disk_bus nic_model",
        "setup": "instance network_only has_reset_hook was_adopted",
        "user-data": "is_clone",
    }
    assert {subject: names_in(VmOptions().taking(options_of(subject), RELEASED)) for subject in subjects} == subjects
