"""UEFI variables are read from one flash image and written into another."""

import random

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.firmware.variable_store import read_variables, write_variables
from tests.support.uefi_images import BEING_REPLACED, DELETED, HEADER_ONLY, flash_image, variable

ENTRY, ORDER = variable("Boot0001", b"debian"), variable("BootOrder", b"1")


def test_history_and_order_of_records_do_not_count():
    used = flash_image(variable("BootOrder", b"0", DELETED), ORDER, variable("Gone", b"", DELETED), ENTRY)
    assert read_variables(used) == read_variables(flash_image(ENTRY, ORDER)) == ENTRY + ORDER


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        (b"", b"old"),
        (b"\xaa\x55" + b"\xff" * 58, b"old"),
        (variable("BootOrder", b"new", HEADER_ONLY), b"old"),
        (variable("BootOrder", b"new"), b"new"),
    ],
    ids=["nothing", "mark", "header", "all"],
)
def test_interrupted_change_leaves_the_old_or_the_new_value(written, expected):
    image = flash_image(variable("BootOrder", b"old", BEING_REPLACED), written, ENTRY)
    assert read_variables(image) == ENTRY + variable("BootOrder", expected)


def test_variables_replace_those_of_a_template_of_another_size():
    template = flash_image(variable("PK", b"a key that the guest has deleted"), room=300)
    assert write_variables(template, read_variables(flash_image(ENTRY, room=5000))) == flash_image(ENTRY, room=300)


def test_variables_that_do_not_fit_are_refused():
    with pytest.raises(HostError, match="has room for 100"):
        write_variables(flash_image(room=100), ENTRY + ORDER)


@pytest.mark.parametrize("image", [b"", b"\xff" * 2000, flash_image(ENTRY)[:500], b'{"variables": []}' * 100])
def test_image_of_another_format_is_refused(image):
    with pytest.raises(HostError, match="unknown format"):
        read_variables(image)


def test_damaged_records_give_variables_that_can_be_restored():
    randomness = random.Random(1)
    for _ in range(2000):
        records = bytearray(ENTRY + ORDER)
        records[randomness.randrange(len(records))] = randomness.choice((0, 0xFF, randomness.randrange(256)))
        variables = read_variables(flash_image(bytes(records)))
        assert read_variables(write_variables(flash_image(), variables)) == variables
