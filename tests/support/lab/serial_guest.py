"""Runs commands in the tiny guest, through its serial console."""

import itertools
import re
import subprocess
import sys

from tests.support.lab.lab_node import LabNode
from tests.support.lab.namespaces import LabError, wait_until
from tests.support.node_processes import REPO

_marks = itertools.count()


class Guest:
    """The shell on the serial port of a VM, through `vm console`."""

    def __init__(self, node: LabNode, name: str = "web") -> None:
        self.node, self.name, self.boots = node, name, 0

    def wait_for_boot(self) -> None:
        self.boots += 1
        try:
            wait_until(lambda: self._serial_log().count("TINY READY") >= self.boots, 180, "boot")
        except LabError as error:
            error.add_note(self.node.run_text("vm", "show", self.name))
            raise

    def _serial_log(self) -> str:
        return self.node.run_text("vm", "serial", self.name)

    def run(self, command: str) -> str:
        argv = ["timeout", "120", sys.executable, "-m", "girginosvm", "vm", "console", self.name]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen([*argv, "--root", str(self.node.host.root)], cwd=REPO, **pipes) as console:
            mark, output = next(_marks), b""
            console.stdin.write(f"echo {mark}'<'$({command})'>'\n".encode())
            console.stdin.flush()
            while not (found := re.search(rf"^{mark}<(.*)>".encode(), output, re.MULTILINE)):
                chunk = console.stdout.read1()
                assert chunk, output
                output += chunk
            console.stdin.write(b"\x1d")
        assert console.returncode == 0
        return found[1].decode()

    def wait_for(self, command: str, expected: str) -> None:
        wait_until(lambda: self.run(command) == expected, 60, f"{command} to print {expected}")

    def definition(self) -> str:
        return self.node.host.run("virsh", "dumpxml", self.node("vm", "show", self.name)["id"]).stdout
