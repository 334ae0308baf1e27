"""Damaged and missing files: the error names them, and no new ones are created that others depend on."""

import base64
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from girginosvm.core import settings
from girginosvm.core.clock import SystemRandomSource
from girginosvm.core.errors import HostError
from girginosvm.core.logger import Logger
from girginosvm.daemon.cluster import identity
from girginosvm.daemon.raft_process import main
from girginosvm.daemon.secrets import load_keyring
from girginosvm.features.registry import REGISTRY
from girginosvm.http.certificates.tls import CertificateStore
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import HardState
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import open_reader, quarantine
from girginosvm.state.state_machine import open_state_machine
from tests.support.power_loss_disk import PowerLossDisk


def flip_bit(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[3] ^= 0x10
    path.write_bytes(data)


def cut_in_half(path: Path) -> None:
    path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])


def truncate(path: Path) -> None:
    path.write_bytes(b"")


DAMAGES = (flip_bit, cut_in_half, truncate, Path.unlink)
Damage = Callable[[Path], None]


@pytest.mark.parametrize("name", ["ca.key", "ca.crt"])
@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_ca_is_reported_and_not_replaced(tmp_path: Path, name: str, damage: Damage) -> None:
    CertificateStore(tmp_path).ensure_certificate(["node-1"])
    damage(tmp_path / name)
    with pytest.raises(HostError) as refused:
        CertificateStore(tmp_path).ensure_certificate(["node-1"])
    assert refused.value.code == "pki-damaged"


def test_ca_key_of_another_ca_is_reported(tmp_path: Path) -> None:
    for folder in ("one", "two"):
        CertificateStore(tmp_path / folder).ensure_certificate(["node-1"])
    (tmp_path / "two" / "ca.key").rename(tmp_path / "one" / "ca.key")
    with pytest.raises(HostError, match="do not belong together"):
        CertificateStore(tmp_path / "one").ensure_certificate(["node-1"])


@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_server_certificate_is_replaced(tmp_path: Path, damage: Damage) -> None:
    CertificateStore(tmp_path).ensure_certificate(["node-1"])
    damage(tmp_path / "server.pem")
    assert CertificateStore(tmp_path).ensure_certificate(["node-1"])
    CertificateStore(tmp_path).server_context()
    assert not CertificateStore(tmp_path).ensure_certificate(["node-1"])


@pytest.mark.parametrize("damage", [cut_in_half, truncate, Path.unlink])
def test_damaged_cluster_key_is_reported_and_not_replaced(tmp_path: Path, damage: Damage) -> None:
    path = tmp_path / "cluster.key"
    load_keyring(path, SystemRandomSource())
    damage(path)
    with pytest.raises(HostError) as refused:
        load_keyring(path, SystemRandomSource(), cluster_exists=True)
    assert refused.value.code == "cluster-key-damaged"


def test_cluster_key_with_a_changed_bit_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "cluster.key"
    key = load_keyring(path, SystemRandomSource())
    key_bytes = bytearray(base64.b64decode(path.read_bytes()))
    load_keyring(path, SystemRandomSource(), cluster_exists=True, fingerprint=key.fingerprint)
    key_bytes[7] ^= 1
    path.write_bytes(base64.b64encode(key_bytes))
    with pytest.raises(HostError, match="another cluster") as refused:
        load_keyring(path, SystemRandomSource(), cluster_exists=True, fingerprint=key.fingerprint)
    assert refused.value.code == "cluster-key-damaged"


@pytest.mark.parametrize(("damage", "code"), [(flip_bit, "database-damaged"), (cut_in_half, "database-damaged")])
def test_damaged_database_is_reported(tmp_path: Path, damage: Damage, code: str) -> None:
    path = tmp_path / "state.db"
    open_state_machine(path, REGISTRY, Logger(), incarnation="c").close()
    damage(path)
    with pytest.raises(HostError) as refused:
        open_state_machine(path, REGISTRY, Logger(), incarnation="c")
    assert refused.value.code == code


def test_database_that_cannot_be_opened_is_reported(tmp_path: Path) -> None:
    (tmp_path / "state.db").mkdir()
    with pytest.raises(HostError) as refused:
        open_state_machine(tmp_path / "state.db", REGISTRY, Logger(), incarnation="c")
    assert refused.value.code == "database-closed"


async def test_missing_identity_with_a_database_is_not_replaced(tmp_path: Path) -> None:
    config = settings.load(str(tmp_path), {})
    config.path("db").mkdir(parents=True)
    open_state_machine(config.path("db", "state.db"), REGISTRY, Logger(), incarnation="c").close()
    with pytest.raises(HostError) as refused:
        await main.run(config, Logger())
    assert refused.value.code == "identity-broken"
    assert not config.path("raft", "member.json").exists()


async def test_missing_identity_with_a_journal_is_not_replaced(tmp_path: Path) -> None:
    config = settings.load(str(tmp_path), {})
    journal = Journal(DirectoryDisk(config.path("raft", "journal")))
    journal.save_hard_state(HardState(3, "n2"))
    journal.flush()
    journal.close()
    with pytest.raises(HostError, match="journal belongs to the node") as refused:
        await main.run(config, Logger())
    assert refused.value.code == "identity-broken"
    assert not config.path("raft", "member.json").exists()


def test_lost_journal_is_not_created_again(tmp_path: Path) -> None:
    disk = PowerLossDisk()
    identity.require_journal(tmp_path, journal_exists=False)  # the first start
    journal = Journal(disk)
    identity.mark_journal_created(tmp_path, journal)
    assert Journal(disk.lose_power(random.Random(1))).segment_count == 1, "the journal must exist before the marker"
    identity.mark_journal_created(tmp_path, journal)
    identity.require_journal(tmp_path, journal_exists=True)
    with pytest.raises(HostError, match="the Raft log of this node is missing") as refused:
        identity.require_journal(tmp_path, journal_exists=False)
    assert refused.value.code == "journal-lost"


def test_full_disk_at_first_start_records_no_journal(tmp_path: Path) -> None:
    disk = PowerLossDisk()
    disk.room = 10
    with pytest.raises(HostError) as refused:
        identity.mark_journal_created(tmp_path, Journal(disk))
    assert refused.value.code == "journal-faulty"
    identity.require_journal(tmp_path, journal_exists=False)


def test_quarantine_moves_wal_and_shm_files_too(tmp_path: Path) -> None:
    path = tmp_path / "state.db"
    for content in ("first", "second"):
        for name in ("state.db", "state.db-wal", "state.db-shm"):
            (tmp_path / name).write_text(content)
        assert quarantine(path) == tmp_path / "state.db.damaged"
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == dict.fromkeys(
        ("state.db.damaged", "state.db.damaged-wal", "state.db.damaged-shm"), "second"
    )


def test_new_database_ignores_wal_of_a_deleted_one(tmp_path: Path) -> None:
    path = tmp_path / "state.db"
    machine = open_state_machine(path, REGISTRY, Logger(), incarnation="old")
    wal = path.with_name("state.db-wal").read_bytes()  # not checkpointed yet
    assert wal
    machine.close()
    path.unlink()
    path.with_name("state.db-wal").write_bytes(wal)
    machine = open_state_machine(path, REGISTRY, Logger(), incarnation="new")
    try:
        assert Reader(open_reader(path)).incarnation == "new"
    finally:
        machine.close()
