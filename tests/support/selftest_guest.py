"""Assembles the guests of the acceptance test. ``python -m tests.support.selftest_guest`` prints their machine code."""

from __future__ import annotations

import subprocess
import tempfile
import textwrap
from pathlib import Path

SOURCES = Path(__file__).parents[2] / "build/selftest-guest"


def assemble(name: str) -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["as", "-o", "code.o", SOURCES / f"{name}.S"], cwd=directory, check=True)
        link = ["ld", "-Ttext=0x7c00", "--oformat=binary", "-o", "code", "code.o"]
        subprocess.run(link, cwd=directory, check=True)
        return Path(directory, "code").read_bytes()


if __name__ == "__main__":
    bios = assemble("bios")
    for title, code in (("_LOADER", bios[:512].rstrip(b"\0")), ("_BIOS", bios[512:]), ("_UEFI", assemble("uefi"))):
        lines = "".join(f'    "{line}"\n' for line in textwrap.wrap(code.hex(), 112))
        print(f"{title}: Final = bytes.fromhex(\n{lines})")
