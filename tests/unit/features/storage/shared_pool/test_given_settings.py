"""Monitors, keys and exports are accepted as people copy them."""

from argparse import ArgumentTypeError

import msgspec
import pytest

from girginosvm.cli.parsing.field_values import converter
from girginosvm.core.errors import Invalid
from girginosvm.core.storage.shared import NfsSettings
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.shared_pool import given_settings as given
from girginosvm.features.storage.shared_pool.requests import SetPool
from tests.support.shared_pools import KEY

OTHER_KEY = KEY.replace("FBg", "FBh")
KEYRING = (
    f'\ufeff[client.admin]\r\n\tkey = {OTHER_KEY}\r\n[client.gvm]\r\n\tkey = {KEY}\r\n\tcaps mon = "profile rbd"\r\n'
)


@pytest.mark.parametrize(
    ("text", "monitors"),
    [
        ("A,b:6789; c  a", ("a", "b:6789", "c")),
        ('mon host = "192.0.2.1 192.0.2.2" ; rack one', ("192.0.2.1", "192.0.2.2")),
        ("[v2:192.0.2.1:3300/0,v1:192.0.2.1:6789/0] [v1:192.0.2.2:6789]", ("192.0.2.1:3300", "192.0.2.2:6789")),
        ("[v2:[2001:DB8::1]:3300,v1:[2001:db8::1]:6789],2001:db8:0::2", ("[2001:db8::1]:3300", "[2001:db8::2]")),
        ("\ufeff[global]\r\n# mon_host = old\r\n\tmon_host = a, \\\r\n b # two\r\n\tfsid = x\r\n", ("a", "b")),
        ("[global]\nfsid = x\n[mon.a]\nhost = one\nmon addr = a:6789\n[mon.b]\nmon_addr = b\n", ("a:6789", "b")),
        ("[global]\nmon_host =\npublic addr = x\n[mon.pve1]\npublic_addr = a\n[osd.0]\npublic addr = x", ("a",)),
        ("[mon.a]\nmon addr = x\n[osd]\nmon host = x\n[global] ; all\nmon host = x\nmon host = a", ("a",)),
        ("[client]\nmon host = a\n[global]\nmon host = x", ("a",)),
        ("[GLOBAL]\r;mon host = x\rMON-HOST = A\r", ("a",)),
        ("mon_host = 192.0.2.1; old was 192.0.2.9", ("192.0.2.1",)),
        ("mon_host = a;old", ("a",)),
        ("mon_host = 192.0.2.1;192.0.2.2; b.example", ("192.0.2.1", "192.0.2.2", "b.example")),
        ('mon_host = "a;b" ; c', ("a", "b")),
        ("monhost a b", ("a", "b")),
        ("mon_host: a,b", ("a", "b")),
        ("dir: local\n\tpath /a\n\nrbd: x\n\tmonhost a;b\n\tpool vms\n\ncephfs: y\n\tmonhost a b\n", ("a", "b")),
        ("rbd: x\n\tmonhost a\n\tprune-backups keep-all=1\n\tkeep = 1", ("a",)),
        (
            "epoch 3\nfsid x\n0: [v2:192.0.2.1:3300/0,v1:192.0.2.1:6789/0] mon.a\n1: b:6789/0 mon.b",
            ("192.0.2.1:3300", "b:6789"),
        ),
        ("\u201ca,\u00a0b\u201d # since=May\nc\u200b", ("a", "b", "c")),
        ("[fd00::1]\n[fd00::2]", ("[fd00::1]", "[fd00::2]")),
    ],
)
def test_monitors_are_read(text, monitors):
    assert given.parse_monitors(text) == monitors


@pytest.mark.parametrize("text", ["", " , ", "a:0", "a:70000", "192.0.2.300", "-o", "a:key=x", "http://a", "0.0.0.0"])
def test_what_is_no_monitor_is_refused(text):
    with pytest.raises(Invalid, match="monitor"):
        given.parse_monitors(text)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("ceph.conf", "name of a file"),
        ("/etc/pve/storage.cfg", "name of a file"),
        ("[global]\nfsid = x", "has no `mon_host`"),
        ("rbd: vms\n\tpool vms", "has no `mon_host`"),
        (KEYRING, "has no `mon_host`"),
        (KEY, "has no `mon_host`"),
        ("rbd: x\n\tmonhost a\nrbd: y\n\tmonhost b", "several different"),
        ("mon_host = a'/><x", "is not a monitor"),
    ],
)
def test_text_without_usable_monitors_gives_the_cause(text, cause):
    with pytest.raises(Invalid, match=cause):
        given.parse_monitors(text)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1254"])
@pytest.mark.parametrize("command", ["storage pool add", "storage pool set"])
def test_command_line_reads_a_large_file_in_any_encoding(command, encoding, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    text = "# üretim kümesi\r\n" * 1000 + "[global]\r\nmon_host = a b\r\n"
    (tmp_path / "ceph.conf").write_text(text, encoding=encoding)
    (tmp_path / "mon1").write_text("other")
    convert = converter({"name": "ceph_monitors", "flag": "ceph-monitors", "type": "str"})
    kind, name = (AddPool, "name") if command.endswith("add") else (SetPool, "pool")
    request = msgspec.convert({name: "ceph", "ceph_monitors": convert("ceph.conf")}, kind)
    assert given.parse_monitors(request.ceph_monitors) == ("a", "b")
    assert [convert(each) for each in ("mon1", "192.0.2.1:6789/0")] == ["mon1", "192.0.2.1:6789/0"]
    with pytest.raises(ArgumentTypeError, match=r"cannot read other\.conf"):
        convert("other.conf")


@pytest.mark.parametrize(
    ("user", "text"),
    [
        ("gvm", f" {KEY}\r\n"),
        ("client.gvm", KEYRING),
        ("", f"[client.gvm]\nkey={KEY}"),
        ("", f"client.gvm\n\tkey: {KEY}"),
        ("gvm", f'key = "{KEY}"'),
    ],
)
def test_key_is_taken_from_a_line_or_a_keyring(user, text):
    assert given.parse_credentials(user, text) == ("gvm", KEY)


@pytest.mark.parametrize(
    ("user", "text", "cause"),
    [
        ("", KEY, "enter the name of the Ceph user"),
        ("", KEYRING, "name one of them: client.admin, client.gvm"),
        ("", "", "complete Ceph key"),
        ("", "gvm.keyring", "complete Ceph key"),
        ("x", KEYRING, "only of client.admin, client.gvm"),
        ("gvm", KEY[:-4], "complete Ceph key"),
        ("gvm", "", "complete Ceph key"),
        ("gvm", "şifre", "complete Ceph key"),
    ],
)
def test_unusable_key_gives_the_cause_and_is_not_repeated(user, text, cause):
    with pytest.raises(Invalid, match=cause) as caught:
        given.parse_credentials(user, text)
    assert KEY[:20] not in caught.value.detail


@pytest.mark.parametrize(
    ("text", "server", "export"),
    [(" NAS:/srv//VMs/ ", "nas", "/srv/VMs"), ("nfs://nas/a", "nas", "/a"), ("[2001:DB8::1]:/", "[2001:db8::1]", "/")],
)
def test_export_has_one_spelling(text, server, export):
    assert given.parse_export(text) == NfsSettings(server=server, export=export)


@pytest.mark.parametrize(
    "text", ["nas", "/a", "nas:a", "-o:/a", "nas:/a,soft", "nas:/a/../b", "smb://nas/a", "nas:/a\nb"]
)
def test_what_is_no_export_is_refused(text):
    with pytest.raises(Invalid, match="SERVER:/PATH"):
        given.parse_export(text)


@pytest.mark.parametrize("path", ["/VMs$", "/Ali's (old) VMs", "/by-label/a:b", "/R&D/$HOME", "/Diskler/Ağır İşler"])
def test_path_of_an_export_stays_as_it_is(path):
    for text in (f"nas:{path}", f'\ufeff"nas:{path}"\r\n'):
        assert given.parse_export(text) == NfsSettings(server="nas", export=path)


@pytest.mark.parametrize(
    "rest", [" /mnt/vms nfs4 defaults 0 0", "\t/mnt\tnfs\trw,soft", " /mnt", " on /mnt type nfs4 (rw)", " 192.0.2.0/24"]
)
def test_line_of_fstab_is_refused_with_its_export(rest):
    with pytest.raises(Invalid, match="give only the export, 'nas:/srv/vms',"):
        given.parse_export(f"nas:/srv/vms{rest}")


@pytest.mark.parametrize("character", ',%?\\"<\n\u00a0')
def test_character_that_an_export_cannot_have_is_named(character):
    with pytest.raises(Invalid) as caught:
        given.parse_export(f"nas:/a{character}b")
    assert f"the character {character!a};" in caught.value.detail


def test_namespace_is_refused():
    with pytest.raises(Invalid, match="namespaces"):
        given.parse_pool("vms/ours")


@pytest.mark.parametrize("fields", [{"path": "/srv/a"}, {"ceph_pool": "vms"}, {"thin_pool": "tp"}])
def test_options_of_two_kinds_are_refused(fields):
    with pytest.raises(Invalid, match="only one kind"):
        AddPool(name="a", nfs="nas:/a", **fields).validate()
