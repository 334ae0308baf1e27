#!/usr/bin/env python3
"""Stands in for the programs of LVM on lab hosts, whose kernel may lack device mapper: volumes are loop devices.

``install`` puts it into a host under their names, with the volume group ``GROUP``. It knows only the options that
girginosvm uses. ``tests/drivers/test_lvm.py`` has the real programs.
"""

from __future__ import annotations

import fcntl
import itertools
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

# /dev/shm is the only directory in /dev that each lab host has for itself.
GROUP = "shm"
GROUP_BYTES = 8 << 30
EXTENT_BYTES = 4 << 20
STATE = Path("/run/loop-lvm")


def install(host: Any) -> None:
    """Let a ``LabHost`` use this instead of LVM."""
    folder = host.state / "loop-lvm"
    folder.mkdir()
    for name in ("lvs", "vgs", "lvcreate", "lvchange", "lvremove"):
        (folder / name).symlink_to(Path(__file__).resolve())
    host.run("mount", "--bind", str(folder), "/usr/local/sbin")


def create_device(file: Path, size: int, device: str) -> int:
    """Create a block device. It ends with the process whose number is returned, and so with the host."""
    with file.open("wb") as data:
        data.truncate(size)
    loop = subprocess.run(["losetup", "-f", "--show", file], check=True, capture_output=True, text=True).stdout.strip()
    with open(loop, "rb") as keeper:
        process = subprocess.Popen(["sleep", "infinity"], stdin=keeper, stdout=subprocess.DEVNULL, stderr=keeper)
        subprocess.run(["losetup", "-d", loop], check=True)  # when nobody uses it any more
    os.mknod(device, 0o600 | 0o060000, os.stat(loop).st_rdev)
    return process.pid


def change(program: str, arguments: list[str], volumes: dict[str, Any]) -> None:
    options = dict(itertools.pairwise(arguments))
    if program == "lvcreate":
        name, size = options["--name"], -(-int(options["--size"][:-1]) // EXTENT_BYTES) * EXTENT_BYTES
        if name in volumes:
            print(f'Logical Volume "{name}" already exists in volume group "{GROUP}"', file=sys.stderr)
            sys.exit(5)
        tags = [tag for option, tag in itertools.pairwise(arguments) if option == "--addtag"]
        pid = create_device(STATE / name, size, f"/dev/{GROUP}/{name}")
        volumes[name] = {"size": size, "tags": tags, "pid": pid}
    elif program == "lvchange":
        volumes[Path(arguments[-1]).name]["tags"].remove(options["--deltag"])
    elif name := options["--select"].removeprefix("lv_uuid="):
        os.kill(volumes.pop(name)["pid"], 9)
        os.unlink(f"/dev/{GROUP}/{name}")
        (STATE / name).unlink()


def report(program: str, selection: str, volumes: dict[str, Any]) -> dict[str, Any]:
    if f'vg_name="{GROUP}"' not in selection:
        return {}
    if program == "vgs":
        free = GROUP_BYTES - sum(volume["size"] for volume in volumes.values())
        group = {"vg_uuid": "group", "vg_size": GROUP_BYTES, "vg_free": free, "vg_missing_pv_count": 0}
        return {"vg": [{key: str(value) for key, value in group.items()}]}
    unused = ("lv_role", "lv_device_open", "pool_lv", "data_percent", "metadata_percent", "zero")
    return {
        "lv": [
            {
                **dict.fromkeys(unused, ""),
                **{"vg_name": GROUP, "lv_name": name, "lv_uuid": name, "lv_layout": "linear"},
                **{"lv_size": str(volume["size"]), "lv_tags": ",".join(volume["tags"])},
            }
            for name, volume in volumes.items()
            if "lv_name" not in selection or f'"{name}"' in selection
        ]
    }


def main(program: str, arguments: list[str]) -> None:
    STATE.mkdir(exist_ok=True)
    with (STATE / "volumes.json").open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        volumes = json.loads(file.read() or "{}")
        if program in ("lvs", "vgs"):
            selection = arguments[arguments.index("--select") + 1]
            print(json.dumps({"report": [report(program, selection, volumes)]}))
            return
        change(program, arguments, volumes)
        file.truncate(0)
        file.write(json.dumps(volumes))


if __name__ == "__main__":
    main(Path(sys.argv[0]).name, sys.argv[1:])
