"""A node starts with a valid value for each documented setting, from its file and from the environment."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec
import pytest

from girginosvm.core import settings
from tests.support.host_logs import HostLogs, files
from tests.support.node_processes import REPO, LocalApi
from tests.support.ports import free_port

Values = dict[str, str | int | bool]
# The variables of the hosted product's manual, with the values that it shows. Its tokens are among the samples.
MANUAL_VARIABLES = {
    "GIRGINOSVM_CENTER_PUBLIC_URL": "https://center.example.com:1997",
    "GIRGINOSVM_HA_VM_LIVE": "false",
    "GIRGINOSVM_STALE_AFTER": "20s",
    "GIRGINOSVM_HA_FLAP_THRESHOLD": "3",
    "GIRGINOSVM_HA_FLAP_COOLDOWN": "1h",
    "GIRGINOSVM_QUORUM_REQUIRED": "true",
    "GIRGINOSVM_HA_GLOBAL_MAX_PER_MIN": "10",
    "GIRGINOSVM_VDS_HUGEPAGE_AUTO_MIB": "65536",
    "GIRGINOSVM_VDS_NUMA_NODES_AUTO": "2",
    "GIRGINOSVM_VDS_DISK_IO": "auto",
    "GIRGINOSVM_NET_VHOST": "1",
    "GIRGINOSVM_NET_RX_QUEUE_SIZE": "1024",
}


def samples(root: Path) -> Values:
    """Return a valid value for each setting. None of them is its default."""
    token = "hV3k9Qz7LmX2pR8wT5nB6cJ4dF1gY0sAeU"
    return {
        "node_name": "sample",
        "address": "127.0.0.1",
        "bind": "127.0.0.1",
        "port": free_port(),
        "raft_port": free_port(),
        "members_only": False,
        "allow_emulation": True,
        "kvm_test_timeout": 60,
        "acme_port": free_port(),
        "portal_bind": "127.0.0.1",
        "portal_port": free_port(),
        "witness": True,
        "uplink": "eth0.100",
        "replication_address": "10.20.0.11",
        "migration_network": "replication",
        "resync_min_mib_s": 50,
        "resync_max_mib_s": 500,
        "libvirt_uri": "test:///default",
        "fake_host": True,
        "image_mirror": str(root / "mirror"),
        "distribution_images": False,
        "image_trust_key": str(root / "mirror.pub"),
        "image_sources": f"{root}/one,{root}/two",
        "token": token,
        "advertise_panel_token": token,
        "reserve_memory_mb": 1024,
        "reserve_pool_percent": 10,
        "reserve_cores": 2,
        "vds_hugepage_auto_mib": 0,
        "vds_numa_nodes_auto": 4,
        "vds_disk_io": "native",
        "net_vhost": False,
        "ha_warm_standby": False,
        "backup_snapshots": False,
        "max_connections": 1000,
        "net_rx_queue_size": "512",
        "journal_segment_bytes": 65_536,
        "journal_compact_entries": 100,
        "event_days": 30,
        "operation_days": 0,
        "center_backup_keep": 7,
        "center_backup_delay": 600,
        "ha_vm_live": True,
        "stale_after": 30,
        "ha_dead_after": "5s",
        "ha_flap_threshold": 5,
        "ha_flap_cooldown": 600,
        "ha_global_max_per_min": 2,
        "quorum_required": False,
        "shutdown_timeout": 600,
        "shutdown_migration_timeout": 0,
        "log_level": "debug",
    }


def variables_of(values: Values) -> dict[str, str]:
    return {f"GIRGINOSVM_{name.upper()}": str(value) for name, value in values.items()}


def write_file(root: Path, values: Values) -> None:
    file = settings.settings_path(str(root))
    file.parent.mkdir(parents=True)
    file.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in values.items()))
    file.chmod(0o600)


@contextmanager
def launch(root: Path, variables: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIRGINOSVM_")}
    command = [sys.executable, "-m", "girginosvm", "agent", "--dev", "--root", str(root)]
    with (
        HostLogs("node", files(root, "log")),
        open(root / "log", "wb") as log,
        subprocess.Popen(command, cwd=REPO, env=environment | variables, stdout=log, stderr=log) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()


def assert_starts(root: Path, variables: dict[str, str], values: Values) -> None:
    api = LocalApi(root)

    def has_ended_or_is_up() -> bool:
        return process.poll() is not None or '"agent.up"' in (root / "log").read_text()

    with launch(root, variables) as process:
        api.wait_until(has_ended_or_is_up, "the agent")
        assert process.poll() is None
        socket.create_connection(("127.0.0.1", int(values["port"]))).close()
        if not values["witness"]:
            api.wait_for("/v1/nodes", lambda reply: [node["name"] for node in reply["items"]] == ["sample"])
    assert not re.search(r'Traceback|"level":"error"', (root / "log").read_text())


def test_each_setting_is_documented_and_has_a_sample(tmp_path: Path) -> None:
    page = (REPO / "docs/reference/configuration.md").read_text()
    documented = set(re.findall(r"^\| `([a-z_]+)` \|", page, re.MULTILINE))
    defaults = msgspec.structs.asdict(settings.Settings())
    assert documented == defaults.keys() - {"root"}
    assert documented == {name for name, value in samples(tmp_path).items() if value != defaults[name]}


@pytest.mark.parametrize("witness", [False, True], ids=["node", "witness"])
@pytest.mark.parametrize("source", ["file", "environment"])
def test_node_starts_with_all_settings(tmp_path: Path, source: str, witness: bool) -> None:
    values = samples(tmp_path) | {"witness": witness}
    variables = variables_of(values) if source == "environment" else {}
    write_file(tmp_path, {} if variables else values)
    assert msgspec.structs.asdict(settings.load(str(tmp_path), variables)) == values | {"root": str(tmp_path)}
    assert_starts(tmp_path, variables, values)


def test_node_starts_with_the_variables_of_the_manual(tmp_path: Path) -> None:
    values = samples(tmp_path) | {"witness": False}
    assert_starts(tmp_path, variables_of(values) | MANUAL_VARIABLES, values)


def test_wrong_value_ends_the_start_with_a_message(tmp_path: Path) -> None:
    with launch(tmp_path, variables_of(samples(tmp_path) | {"uplink": "eth0 eth1"})) as process:
        assert process.wait(60) == 2
    output = (tmp_path / "log").read_text()
    assert "GIRGINOSVM_UPLINK must be the name of a network card" in output
    assert "Traceback" not in output
