"""The installer gives the package's options to a DRBD module that was loaded before the package was installed."""

import os
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.host
PACKAGING = Path(__file__).parents[4] / "packaging"


def set_options(directory, *, own_options=""):
    """Return the parameters afterwards. modprobe(8) reads the package's file, or the one that replaces it."""
    parameters, configuration = directory / "parameters", directory / "girginosvm.conf"
    configuration.write_text(own_options or (PACKAGING / "rpm/girginosvm.modprobe").read_text())
    script = f". {PACKAGING}/install.sh; set_drbd_options {parameters}"
    subprocess.run(["bash", "-c", script], env={**os.environ, "MODPROBE_OPTIONS": f"-C {configuration}"}, check=True)
    return {file.name: file.read_text() for file in parameters.glob("*")}


def load_module(directory, **values):
    (directory / "parameters").mkdir()
    for name, value in values.items():
        (directory / "parameters" / name).write_text(f"{value}\n")


def test_loaded_module_gets_both_options(tmp_path):
    assert set_options(tmp_path) == {}
    load_module(tmp_path, usermode_helper="/sbin/drbdadm", max_parallel_resyncs=0)
    assert set_options(tmp_path) == {"usermode_helper": "disabled", "max_parallel_resyncs": "2"}


def test_option_that_the_module_lacks_is_left_out(tmp_path):
    load_module(tmp_path, usermode_helper="/sbin/drbdadm")
    assert set_options(tmp_path) == {"usermode_helper": "disabled"}


def test_options_of_the_administrator_replace_those_of_the_package(tmp_path):
    load_module(tmp_path, usermode_helper="/sbin/drbdadm", max_parallel_resyncs=0)
    found = set_options(tmp_path, own_options="options drbd max_parallel_resyncs=4\n")
    assert found == {"usermode_helper": "/sbin/drbdadm\n", "max_parallel_resyncs": "4"}
