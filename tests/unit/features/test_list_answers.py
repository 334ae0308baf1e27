"""One full row of each list that uses ``to_answer``, since the type checker cannot follow those fields."""

from contextlib import closing
from pathlib import Path

import apsw
import msgspec
import pytest

from girginosvm.features.access.auth.queries import ListTokens, ListUsers
from girginosvm.features.cluster.node.queries import ListNodes
from girginosvm.features.shared.answers import to_answer
from girginosvm.features.storage.health.queries import ListPhysicalDisks
from girginosvm.features.tenants.mail.queries import ListMails
from girginosvm.features.tenants.tenant.queries import describe_user
from girginosvm.features.transfer.vm_export.queries import ListExports
from girginosvm.features.vm.schedule.queries import ListAllSchedules
from tests.support.feature_engine import Engine

ONE, TWO = "1970-01-01T00:00:01.000Z", "1970-01-01T00:00:02.000Z"
ROWS = """
INSERT INTO node (id, created_index, name, hostname, cpus, cpu_model, memory_bytes, reserve_bytes, kernel, os, libvirt,
  qemu, acceleration, acceleration_reason, firmwares, addresses, reported_at_ms)
VALUES ('n', 1, 'n1', 'host', 8, 'EPYC', 8 << 30, 1 << 30, '6.1', 'Linux', '9.0', '7.2', 'kvm', '', '["bios"]',
  '["192.0.2.1"]', 1000);
INSERT INTO vm (id, created_index, name, project, node, generation, power, stop_mode, stop_by_ms, reboots, reboot_force,
  doomed, adopted, vcpu, memory_bytes, firmware, image, image_name, ssh_keys, user_data, tags, notes, external_id,
  created_at_ms)
VALUES ('v', 2, 'web', 'shop', 'n', 1, 'on', '', 0, 0, 0, '', 0, 2, 2 << 30, 'bios', '', '', '[]',
  '', '', '', '', 0);
INSERT INTO schedule VALUES ('s', 3, 'v', 'drill boot', '0 4 * * *', 3, 2000, 1000, 'done', '', 'ops');
INSERT INTO schedule_zone VALUES ('s', 'v', 'Europe/Istanbul <+03>-3');
INSERT INTO user VALUES ('u', 4, 'ops@example.org', 'admin', 'hash', 1, 0, 1000);
INSERT INTO second_factor (user, id, sealed_secret, confirmed) VALUES ('u', 'f', 'sealed', 1);
INSERT INTO external_user VALUES ('u', 'sso', 'subject', 'ops');
INSERT INTO session VALUES ('hash', 'u', '192.0.2.9', 0, 1 << 60);
INSERT INTO token VALUES ('t', 5, 'billing', 'viewer', 'hash', 'ops', 1000, 2000, 1500);
INSERT INTO customer (id, created_index, name, email, created_at_ms) VALUES ('c', 6, 'acme', 'a@example.org', 0);
INSERT INTO tenant_user VALUES ('tu', 7, 'c', 'b@example.org', 'owner', 'hash', 1000, 2000, 0);
INSERT INTO mail (id, created_index, customer, kind, about, occasion, recipient, state, created_at_ms, expires_at_ms,
  ended_at_ms, attempts, error)
VALUES ('m', 8, 'c', 'invitation', '', 0, 'b@example.org', 'failed', 1000, 9000, 2000, 3, 'refused');
INSERT INTO vm_export VALUES ('e', 9, 'v', 'n', 'ova', 'web.ova', 4096, 'crash', 1000, 2000);
INSERT INTO storage_health VALUES ('n', 'disk', 'k', 10, 'sda', 'ok', '', 'model', 'serial', 'ssd', 512, 'a b', 1000);
"""
LISTS = {
    "vm/schedule": (
        ListAllSchedules(),
        {
            "id": "s",
            "vm": "web",
            "vm_id": "v",
            "project": "shop",
            "action": "drill",
            "depth": "boot",
            "cron": "0 4 * * *",
            "schedule_zone": "Europe/Istanbul",
            "keep": 3,
            "next_at": TWO,
            "last_at": ONE,
            "last_result": "done",
        },
    ),
    "access/auth": (
        ListUsers(),
        {
            "id": "u",
            "email": "ops@example.org",
            "role": "admin",
            "disabled": False,
            "must_change_password": True,
            "sessions": 1,
            "created_at": ONE,
            "second_factor": True,
            "provider": "sso",
        },
    ),
    "access/auth:tokens": (
        ListTokens(),
        {
            "id": "t",
            "name": "billing",
            "role": "viewer",
            "state": "revoked",
            "created_by": "ops",
            "created_at": ONE,
            "expires_at": TWO,
        },
    ),
    "tenants/tenant": (
        None,
        {
            "id": "tu",
            "email": "b@example.org",
            "role": "owner",
            "state": "active",
            "second_factor": False,
            "created_at": ONE,
            "last_sign_in_at": TWO,
        },
    ),
    "tenants/mail": (
        ListMails(),
        {
            "id": "m",
            "customer": "acme",
            "kind": "invitation",
            "recipient": "b@example.org",
            "state": "failed",
            "attempts": 3,
            "created_at": ONE,
            "ended_at": TWO,
            "error": "refused",
            "error_said": None,
        },
    ),
    "transfer/vm_export": (
        ListExports(),
        {
            "id": "e",
            "vm": "v",
            "vm_name": "web",
            "node": "n1",
            "type": "ova",
            "file": "web.ova",
            "size_bytes": 4096,
            "consistency": "crash",
            "created_at": ONE,
            "expires_at": TWO,
        },
    ),
    "storage/health": (
        ListPhysicalDisks(),
        {
            "id": "n/k",
            "node": "n1",
            "name": "sda",
            "state": "ok",
            "model": "model",
            "serial": "serial",
            "media": "ssd",
            "size_bytes": 512,
            "pools": ["a", "b"],
            "findings": [],
            "problem": "",
            "problem_said": None,
            "since": ONE,
        },
    ),
    "cluster/node": (
        ListNodes(),
        {
            "id": "n",
            "name": "n1",
            "state": "ready",
            "cordons": [],
            "domain": "",
            "tags": [],
            "hostname": "host",
            "cpus": 8,
            "cpu_model": "EPYC",
            "cpu_vendor": "",
            "cpu_level": "",
            "memory_mb": 8192,
            "memory_used_mb": 2048,
            "memory_reserve_mb": 1024,
            "memory_failover_mb": 0,
            "memory_overcommit_mb": 0,
            "overcommit_percent": 100,
            "vcpus": 2,
            "vms": 1,
            "kernel": "6.1",
            "os": "Linux",
            "libvirt": "9.0",
            "qemu": "7.2",
            "acceleration": "kvm",
            "acceleration_reason": "",
            "acceleration_said": None,
            "firmwares": ["bios"],
            "addresses": ["192.0.2.1"],
            "replication_address": "",
            "migration_network": "",
            "release": "",
            "level": 0,
            "heard": True,
            "seen_at": ONE,
        },
    ),
}
# fmt: on


@pytest.mark.parametrize("name", LISTS)
def test_list_answers_with_every_field_of_a_full_row(name):
    query, expected = LISTS[name]
    with closing(Engine()) as engine, closing(apsw.Connection(str(engine.path))) as db:
        db.execute(ROWS)
        (item,) = query.fetch(engine.reader).items if query else [describe_user(engine.reader, "c", "tu")]
    assert msgspec.json.encode(item) == msgspec.json.encode(expected)


def test_each_package_that_uses_to_answer_has_a_full_row():
    features = Path(__file__).parents[3] / "girginosvm/features"
    users = [file for file in features.rglob("*.py") if "answers import to_answer" in file.read_text("utf-8")]
    assert {file.parent.relative_to(features).as_posix() for file in users} == {name.split(":")[0] for name in LISTS}


class Note(msgspec.Struct):
    created_at: str
    read_at: str | None
    is_open: bool = False


def test_zero_is_null_only_in_an_optional_time():
    note = to_answer(Note, {"created_ms": 0, "read_at_ms": 0, "is_open": 1, "other": 5})
    assert msgspec.json.encode(note) == b'{"created_at":"1970-01-01T00:00:00.000Z","read_at":null,"is_open":true}'


def test_missing_column_is_named_even_if_its_field_has_a_default():
    with pytest.raises(KeyError, match="Note needs the column is_open"):
        to_answer(Note, {"created_ms": 0, "read_ms": None})
