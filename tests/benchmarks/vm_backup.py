"""Backup and restore of a disk, beside restic and borg. It runs in the target system, which has both.

All three encrypt and compress, and all times include the start of the program. A backup finds the disk in the page
cache, and a restore does not find the repository there. A restore ends when the disk is flushed. We read the disk from
qemu-nbd, whose processor time is counted; the others read the file. borg gets our chunk size and compression.
"""

from __future__ import annotations

import compileall
import contextlib
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from girginosvm.backup.stores.directory import create_marker
from girginosvm.core.parsing.units import GIB, MIB
from tests.benchmarks.result_table import print_row, ratio

CHECKOUT = Path(__file__).parents[2]
DISK = "disk0.raw"
DISK_BYTES, FILE_BYTES, LARGE_DISK_BYTES = 2 * GIB, 3 * GIB // 2, 1024 * GIB
CHANGED_PLACES = 20
RUNS = 3
STEPS = (sys.executable, "-m", "tests.benchmarks.vm_backup_steps")
BORG_CREATE = ("borg", "create", "--sparse", "--chunker-params=fixed,1048576", "--compression=zstd,1")
TARGET = f"restored/{DISK}"


class Usage(NamedTuple):
    wall_s: float
    cpu_s: float
    memory_mib: float
    server_cpu_s: float = 0  # the part of cpu_s that qemu-nbd has used
    output: str = ""

    def __str__(self) -> str:
        return f"{self.wall_s:.1f} s, CPU {self.cpu_s:.1f} s"


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def main(folder: Path) -> None:
    os.environ.update(RESTIC_PASSWORD="bench", BORG_PASSPHRASE="bench", PYTHONPATH=str(CHECKOUT))
    os.environ.update(RESTIC_REPOSITORY=f"{folder}/restic", RESTIC_CACHE_DIR=f"{folder}/cache")
    os.environ.update(BORG_REPO=f"{folder}/borg", BORG_BASE_DIR=f"{folder}/borg-cache")
    compileall.compile_dir(CHECKOUT / "girginosvm", quiet=1)  # as in the executable; each run would compile otherwise
    os.chdir(folder)
    _fill_disk(Path(DISK))
    _compare()
    _measure_large_disk()
    os.truncate(DISK, DISK_BYTES)
    _compare_after_new_qemu()


def _compare() -> None:
    print_row(f"a disk of 2 GiB with 1.5 GiB of files; medians of {RUNS} runs", "")
    first = _alternate(_first_backup, _first_restic_backup, _first_borg_backup)
    _print("first backup", *first)
    print_row("  processor time without qemu-nbd", f"{first[0].cpu_s - first[0].server_cpu_s:.1f} s")
    print_row("  stored", _stored("ours"), f"restic: {_stored('restic')}; borg: {_stored('borg')}")
    print_row("  memory", _memory(first[0]), f"restic: {_memory(first[1])}; borg: {_memory(first[2])}")

    snapshot, rounds = first[0].output, []
    for number in range(RUNS):
        ours = _back_up("ours", snapshot, _change_disk(Path(DISK), number))
        snapshot = ours.output
        rounds.append((ours, _read_disk("restic", "backup", DISK), _read_disk(*BORG_CREATE, f"::{number}", DISK)))
    second = _medians(rounds)
    _print(f"backup after 1 % has changed, in {CHANGED_PLACES} places", *second)
    print_row("  share of restic's time", ratio(second[0].wall_s, second[1].wall_s), "goal: 0.10x")
    print_row("backup after the dirty bitmap was lost, 1 run", str(_back_up("ours", snapshot, None)))
    _compare_restores(snapshot)
    _compare_copies(first[0].output, snapshot)


def _compare_after_new_qemu() -> None:
    """The time is that of the export, the worker's job and the end of the export. Each backup is compared."""
    from tests.benchmarks.backup_after_new_qemu import back_up_guest  # libvirt would add to the memory of children

    create_marker(Path("guest"))
    seeds = iter(range(RUNS, 100))

    def back_up(parent: str, exported: str) -> str:
        return _run(*STEPS, "export", "guest", "0", parent, exported, is_flushed=True).output

    for event, wall_s, snapshot in back_up_guest(Path(DISK), lambda: _change_disk(Path(DISK), next(seeds)), back_up):
        _checked(_restore("guest", snapshot, "raw"), "raw")
        restic = _read_disk("restic", "backup", DISK)
        print_row(f"backup of a guest after {event}, 1 % changed, 1 run", f"{wall_s:.1f} s", f"restic: {restic}")
        print_row("  share of restic's time", ratio(wall_s, restic.wall_s), "goal: 0.20x")


def _compare_restores(snapshot: str) -> None:
    raw, restic, borg, qcow2 = _alternate(
        lambda: _checked(_restore("ours", snapshot, "raw"), "raw"),
        lambda: _restore_with("restic", "restic", "restore", "latest", "--sparse", "--target", "."),
        lambda: _restore_with("borg", "borg", "extract", "--sparse", f"::{RUNS - 1}"),
        lambda: _checked(_restore("ours", snapshot, "qcow2"), "qcow2"),
    )
    _print("restore to a raw file", raw, restic, borg)
    print_row("  memory", _memory(raw), f"restic: {_memory(restic)}; borg: {_memory(borg)}")
    print_row("restore to a qcow2 file, with qemu-nbd", str(qcow2))
    by_restic = _restore_with("ours", "restic", "-r", "../ours/repository", "restore", "latest", "--sparse", "-t", ".")
    print_row("restore of our backup by restic alone, 1 run", str(by_restic))


def _compare_copies(first: str, newest: str) -> None:
    """Both programs copy the same snapshots of our repository, first into an empty one."""

    def by_us() -> list[Usage]:
        _remove("second")
        create_marker(Path("second"))
        return [_run(*STEPS, "copy", "ours", "0", snapshot, "second") for snapshot in (first, newest)]

    def by_restic() -> list[Usage]:
        _remove("restic-second")
        _run("restic", "-r", "restic-second", "init")
        command = "restic", "-r", "restic-second", "copy", "--from-repo", "ours/repository"
        return [_run(*command, snapshot) for snapshot in (first, newest)]

    os.environ["RESTIC_FROM_PASSWORD"] = os.environ["RESTIC_PASSWORD"]
    whole, later, restic_whole, restic_later = _medians([[*by_us(), *by_restic()] for _ in range(RUNS)])
    _checked(_restore("second", later.output, "raw"), "raw")
    for label, ours, restic in (
        ("copy of the first backup to a second destination", whole, restic_whole),
        ("copy of a later backup to it", later, restic_later),
    ):
        print_row(label, str(ours), f"restic copy: {restic}")
        print_row("  share of restic's time", ratio(ours.wall_s, restic.wall_s), "goal: 1.00x")
    _remove("second", "restic-second")


def _measure_large_disk() -> None:
    create_marker(Path("large"))
    os.truncate(DISK, LARGE_DISK_BYTES)
    first = _back_up("large", "", None)
    usages = {
        "first backup of the same files on a sparse disk of 1 TiB, 1 run": first,
        "  the next one, without a change": _back_up("large", first.output, []),
        "  restore": _checked(_restore("large", first.output, "raw"), "raw"),
    }
    for label, usage in usages.items():
        print_row(label, str(usage), f"memory: {_memory(usage)}; goal: 400 MiB")


def _alternate(*programs: Callable[[], Usage]) -> list[Usage]:
    return _medians([[program() for program in programs] for _ in range(RUNS)])


def _medians(rounds: Sequence[Sequence[Usage]]) -> list[Usage]:
    """Return for each program the medians of its figures, and its last output."""
    medians = []
    for usages in zip(*rounds, strict=True):
        *figures, outputs = zip(*usages, strict=True)
        medians.append(Usage(*map(statistics.median, figures), outputs[-1]))
    return medians


def _fill_disk(path: Path) -> None:
    """Write the files of this system into the disk, each at the start of a block as in a file system."""
    files = (file for root in ("/usr", "/opt", "/machine/usr") for file in _walk(Path(root)))
    with path.open("wb") as disk:
        while disk.tell() < FILE_BYTES:
            with next(files).open("rb") as file:
                shutil.copyfileobj(file, disk)
            disk.write(bytes(-disk.tell() % 4096))
        disk.truncate(FILE_BYTES)
        disk.truncate(DISK_BYTES)


def _walk(directory: Path) -> Iterator[Path]:
    """Yield files in a fixed order, without a list of all: a child inherits our peak of memory as its own."""
    for path in sorted(directory.iterdir()):
        if path.is_symlink():
            continue
        if path.is_dir():
            yield from _walk(path)
        elif path.is_file():
            yield path


def _change_disk(path: Path, seed: int) -> list[tuple[int, int]]:
    generator, length = random.Random(seed), DISK_BYTES // 100 // CHANGED_PLACES
    changes = [(generator.randrange(0, FILE_BYTES - length, 4096), length) for _ in range(CHANGED_PLACES)]
    with path.open("r+b") as disk:
        for offset, _ in changes:
            os.pwrite(disk.fileno(), generator.randbytes(length), offset)
    return changes


def _first_backup() -> Usage:
    _remove("ours")
    create_marker(Path("ours"))
    return _back_up("ours", "", None)


def _first_restic_backup() -> Usage:
    _remove("restic")
    _run("restic", "init")
    return _read_disk("restic", "backup", DISK)


def _first_borg_backup() -> Usage:
    _remove("borg", "borg-cache")
    _run("borg", "init", "--encryption=repokey")
    return _read_disk(*BORG_CREATE, "::first", DISK)


def _back_up(directory: str, parent: str, changes: Sequence[tuple[int, int]] | None) -> Usage:
    with _serve_disk() as server:
        size_bytes = str(os.path.getsize(DISK))
        usage = _read_disk(*STEPS, "backup", directory, size_bytes, parent, "nbd.sock", json.dumps(changes))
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


def _read_disk(*command: str) -> Usage:
    """Run a backup. The disk is read first, since borg removes from the page cache what it has read."""
    with open(DISK, "rb") as disk:
        while disk.tell() < FILE_BYTES:
            disk.read(MIB)
    return _run(*command)


def _restore(directory: str, snapshot: str, disk_format: str) -> Usage:
    _prepare_restore(directory)
    size_bytes = str(os.path.getsize(DISK))
    _run("qemu-img", "create", "-f", disk_format, TARGET, size_bytes)
    return _run(*STEPS, "restore", directory, size_bytes, snapshot, TARGET, disk_format)


def _restore_with(directory: str, *command: str) -> Usage:
    """Neither restic nor borg flushes what it has restored, so ``sync`` does."""
    _prepare_restore(directory)
    with contextlib.chdir("restored"):
        usage = _run("sh", "-c", f'"$@" && sync {DISK}', "sh", *command)
    return _checked(usage, "raw")


def _prepare_restore(directory: str) -> None:
    _remove("restored")
    os.mkdir("restored")
    for path in _files(directory):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _checked(usage: Usage, disk_format: str) -> Usage:
    """Compare each byte of the restored disk with the original."""
    _run("qemu-img", "compare", "-f", "raw", "-F", disk_format, DISK, TARGET)
    return usage


def _run(*command: str, is_flushed: bool = False) -> Usage:
    if not is_flushed:
        os.sync()
    with tempfile.TemporaryFile("w+") as messages:
        began = time.perf_counter()
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=messages, text=True) as process:
            output = process.stdout.read()
            _, status, used = os.wait4(process.pid, 0)
        wall_s = time.perf_counter() - began
        messages.seek(0)
        assert status == 0, f"{command}: {output}{messages.read()}"
    return Usage(wall_s, used.ru_utime + used.ru_stime, used.ru_maxrss / 1024, output=output.strip())


def _remove(*directories: str) -> None:
    for directory in filter(os.path.exists, directories):
        shutil.rmtree(directory)


def _print(label: str, ours: Usage, restic: Usage, borg: Usage) -> None:
    print_row(label, str(ours), f"restic: {restic}; borg: {borg}")


def _memory(usage: Usage) -> str:
    return f"{usage.memory_mib:.0f} MiB"


def _stored(directory: str) -> str:
    return f"{sum(path.stat().st_size for path in _files(directory)) / MIB:.0f} MiB"


def _files(directory: str) -> list[Path]:
    return [path for path in Path(directory).rglob("*") if path.is_file()]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="girginosvm-bench-", dir="/var/tmp") as temporary:
        main(Path(temporary))
