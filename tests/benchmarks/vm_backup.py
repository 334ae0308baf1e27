"""Backup and restore of a disk, beside restic and borg. It runs in the target system, which has both.

We read the disk from qemu-nbd, whose processor time is counted; the others read the file. borg gets the settings that
suit disks best. All times include the start of the program, and the disk is in the page cache.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from girginosvm.backup.stores.directory import create_marker
from girginosvm.core.parsing.units import GIB, MIB
from tests.benchmarks.result_table import print_row, ratio

CHECKOUT = Path(__file__).parents[2]
DISK = "disk0.raw"
DISK_BYTES, FILE_BYTES, LARGE_DISK_BYTES = 2 * GIB, 3 * GIB // 2, 1024 * GIB
CHANGED_PLACES = 20
STEPS = (sys.executable, "-m", "tests.benchmarks.vm_backup_steps")


class Usage(NamedTuple):
    wall_s: float
    cpu_s: float
    memory_mib: float
    server_cpu_s: float = 0  # the part of cpu_s that qemu-nbd has used

    def __str__(self) -> str:
        return f"{self.wall_s:.1f} s, CPU {self.cpu_s:.1f} s"


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def main(folder: Path) -> None:
    os.environ.update(RESTIC_PASSWORD="bench", BORG_PASSPHRASE="bench", PYTHONPATH=str(CHECKOUT))
    os.environ.update(RESTIC_REPOSITORY=f"{folder}/restic", RESTIC_CACHE_DIR=f"{folder}/cache")
    os.environ.update(BORG_REPO=f"{folder}/borg", BORG_BASE_DIR=f"{folder}/cache")
    os.chdir(folder)
    _fill_disk(Path(DISK))
    _compare()
    _measure_large_disk()


def _compare() -> None:
    create_marker(Path("ours"))
    _run("restic", "init")
    _run("borg", "init", "--encryption=repokey")
    borg = "borg", "create", "--sparse", "--chunker-params=fixed,1048576", "--compression=zstd,1"
    first = _back_up("ours", None), _run("restic", "backup", DISK), _run(*borg, "::first", DISK)
    _print("first backup of 2 GiB, with 1.5 GiB of files", *first)
    print_row("  processor time without qemu-nbd", f"{first[0].cpu_s - first[0].server_cpu_s:.1f} s")
    print_row("  stored", _stored("ours"), f"restic: {_stored('restic')}; borg: {_stored('borg')}")
    print_row("  memory", _memory(first[0]), f"restic: {_memory(first[1])}; borg: {_memory(first[2])}")

    changes = _change_disk(Path(DISK))
    second = _back_up("ours", changes), _run("restic", "backup", DISK), _run(*borg, "::second", DISK)
    _print(f"backup after 1 % has changed, in {CHANGED_PLACES} places", *second)
    print_row("  share of restic's time", ratio(second[0].wall_s, second[1].wall_s), "goal: 0.10x")
    print_row("backup after the dirty bitmap was lost", str(_back_up("ours", None)))

    checksum = _checksum(DISK)
    _print(
        "restore",
        _restore(checksum, *STEPS, "restore", "../ours", DISK),
        _restore(checksum, "restic", "restore", "latest", "--sparse", "--target", "."),
        _restore(checksum, "borg", "extract", "--sparse", "::second"),
    )
    _restore(checksum, "restic", "--repo", "../ours/repository", "restore", "latest", "--target", ".")


def _measure_large_disk() -> None:
    create_marker(Path("large"))
    os.truncate(DISK, LARGE_DISK_BYTES)
    usages = {
        "first backup of the same files on a sparse disk of 1 TiB": _back_up("large", None),
        "  the next one, without a change": _back_up("large", []),
        "  restore": _run(*STEPS, "restore", "large", "restored.raw"),
    }
    for label, usage in usages.items():
        print_row(label, str(usage), f"memory: {_memory(usage)}; goal: 400 MiB")


def _fill_disk(path: Path) -> None:
    """Write the files of this system into the disk, each at the start of a block as in a file system."""
    roots = (Path(root) for root in ("/usr", "/opt", "/machine/usr"))
    files = (file for root in roots for file in sorted(root.rglob("*")) if file.is_file() and not file.is_symlink())
    with path.open("wb") as disk:
        while disk.tell() < FILE_BYTES:
            with next(files).open("rb") as file:
                shutil.copyfileobj(file, disk)
            disk.write(bytes(-disk.tell() % 4096))
        disk.truncate(FILE_BYTES)
        disk.truncate(DISK_BYTES)


def _change_disk(path: Path) -> list[tuple[int, int]]:
    generator, length = random.Random(1), DISK_BYTES // 100 // CHANGED_PLACES
    changes = [(generator.randrange(0, FILE_BYTES - length, 4096), length) for _ in range(CHANGED_PLACES)]
    with path.open("r+b") as disk:
        for offset, _ in changes:
            os.pwrite(disk.fileno(), generator.randbytes(length), offset)
    return changes


def _back_up(directory: str, changes: Sequence[tuple[int, int]] | None) -> Usage:
    with _serve_disk() as server:
        usage = _run(*STEPS, "backup", directory, "nbd.sock", str(os.path.getsize(DISK)), json.dumps(changes))
        user_ticks, system_ticks = Path(f"/proc/{server}/stat").read_text().split()[13:15]
    server_cpu_s = (int(user_ticks) + int(system_ticks)) / os.sysconf("SC_CLK_TCK")
    return usage._replace(cpu_s=usage.cpu_s + server_cpu_s, server_cpu_s=server_cpu_s)


@contextlib.contextmanager
def _serve_disk() -> Iterator[int]:
    path = Path("nbd.sock").absolute()
    with subprocess.Popen(["qemu-nbd", "--read-only", "--persistent", "--format=raw", "-k", path, DISK]) as server:
        try:
            while server.poll() is None and not path.is_socket():
                time.sleep(0.05)
            yield server.pid
        finally:
            server.terminate()


def _restore(checksum: str, *command: str) -> Usage:
    with tempfile.TemporaryDirectory(dir=".") as directory, contextlib.chdir(directory):
        usage = _run(*command)
        assert _checksum(DISK) == checksum, f"{command} has restored another disk"
    return usage


def _run(*command: str) -> Usage:
    os.sync()
    began = time.perf_counter()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        messages = process.stderr.read()
        _, status, used = os.wait4(process.pid, 0)
    assert status == 0, messages.decode()
    return Usage(time.perf_counter() - began, used.ru_utime + used.ru_stime, used.ru_maxrss / 1024)


def _print(label: str, ours: Usage, restic: Usage, borg: Usage) -> None:
    print_row(label, str(ours), f"restic: {restic}; borg: {borg}")


def _memory(usage: Usage) -> str:
    return f"{usage.memory_mib:.0f} MiB"


def _stored(directory: str) -> str:
    return f"{sum(path.stat().st_size for path in Path(directory).rglob('*') if path.is_file()) / MIB:.0f} MiB"


def _checksum(path: str) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="girginosvm-bench-", dir="/var/tmp") as temporary:
        main(Path(temporary))
