"""What is accepted as the settings of a destination. Nothing here opens a connection."""

from __future__ import annotations

import json
from typing import Any

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from girginosvm.backup.stores.rclone_settings import server_of
from girginosvm.core.backup.addresses import is_forbidden_host
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.validation import with_changes

FINGERPRINT = "SHA256:" + "a" * 43
VALID: dict[str, dict[str, Any]] = {
    "local": {"path": "/mnt/backup"},
    "ftp": {"host": "ftp.example.net", "user": "u", "password": "p"},
    "sftp": {"host": "ssh.example.net", "user": "u", "password": "p"},
    "s3": {"bucket": "b", "access_key": "a", "secret_key": "s"},
    "webdav": {"url": "https://dav.example.net"},
    "gdrive": {
        "path": "b",
        "client_id": "c",
        "client_secret": "s",
        "drive_token": '{"access_token":"a","refresh_token":"r"}',
    },
}


def create(kind: Any, **changes: Any) -> DestinationSpec:
    return with_changes(DestinationSpec(id="", name="d", kind=kind), VALID[kind] | changes)


@pytest.mark.parametrize(
    "host",
    [
        *("169.254.169.254", "169.254.0.1", "2852039166", "0xa9.0xfe.0xa9.0xfe", "0251.0376.0251.0376", "0.0.0.0"),
        *("fe80::1%eth0", "[fd00:ec2::254]", "::ffff:169.254.169.254", "64:ff9b::a9fe:a9fe", "100.100.100.200"),
        "Metadata.Google.Internal.",
    ],
)
def test_link_local_and_metadata_addresses_are_refused(host: str) -> None:
    assert is_forbidden_host(host)
    in_url = f"[{host.strip('[]')}]" if ":" in host else host
    for kind, changes in (("ftp", {"host": host}), ("s3", {"url": f"https://{in_url}:8443/x"})):
        with pytest.raises(Invalid, match="link-local or metadata"):
            create(kind, **changes)


@pytest.mark.parametrize("host", ["127.0.0.1", "10.0.0.5", "2001:db8::1", "nas", "metadata.example.net"])
def test_other_addresses_are_accepted(host: str) -> None:
    assert create("ftp", host=host).host == host


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        *(("local", "path", path) for path in ("", "backup", "/", "/etc/backup", "/mnt/../etc", "/mnt/a\nb")),
        ("local", "host", "nas"),
        *(("ftp", "host", host) for host in ("ftp://nas", "nas:21", "u@nas", "-nas", "a b")),
        ("ftp", "user", "u\r\nDELE x"),
        ("ftp", "password", "planted\nline"),
        ("ftp", "ca_cert", "planted"),
        ("sftp", "password", ""),
        ("sftp", "private_key", "ssh-ed25519 planted"),
        ("sftp", "host_key", "MD5:00:11"),
        ("sftp", "insecure", True),
        ("s3", "bucket", "b/path"),
        *(("webdav", "url", url) for url in ("http://nas", "ftp://nas", "https://u:planted@nas", "https://nas:x")),
        ("gdrive", "client_id", ""),
        ("gdrive", "drive_token", '{"access_token": "planted"}'),
    ],
)
def test_wrong_value_is_refused_with_its_field(kind: str, name: str, value: Any) -> None:
    with pytest.raises(Invalid) as raised:
        create(kind, **{name: value})
    assert [error.pointer for error in raised.value.field_errors] == [f"/{name}"]
    assert "planted" not in str(raised.value.body())


@pytest.mark.parametrize(
    ("kind", "name", "given", "stored"),
    [
        ("local", "path", " //mnt//backup/\r\n", "/mnt/backup"),
        ("s3", "path", "/a/b/", "a/b"),
        ("webdav", "url", "rest:https://nas:8000/vms/", "https://nas:8000/vms"),
        ("s3", "url", "s3:https://s3.example.net", "https://s3.example.net"),
        ("s3", "url", "S3.Example.NET:9000/", "https://s3.example.net:9000"),
        ("s3", "secret_key", "\ufeffsecret \r\n", "secret"),
        ("ftp", "host", "[2001:DB8::1]", "2001:db8::1"),
        ("ftp", "password", " blank \r\n", " blank "),
        ("sftp", "host_key", f"256 {FINGERPRINT} root@nas (ECDSA)\n", FINGERPRINT),
    ],
)
def test_other_form_is_accepted(kind: str, name: str, given: str, stored: str) -> None:
    spec = create(kind, **{name: given})
    assert (spec.secrets.get(name) or getattr(spec, name)) == stored


def test_private_key_replaces_the_password() -> None:
    formats = serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
    key = ed25519.Ed25519PrivateKey.generate().private_bytes(*formats).decode()
    assert with_changes(create("sftp"), {"private_key": key.replace("\n", "\r\n")}).secrets == {"private_key": key}


def test_only_known_fields_of_google_credentials_are_kept() -> None:
    token = '{"access_token":"a","refresh_token":"r"}'
    pasted = f"Paste the following into your remote machine --->\r\n{token}\r\n<---End paste"
    assert create("gdrive", drive_token=pasted).secrets["drive_token"] == token
    account = {"type": "service_account", "client_email": "e", "private_key": "k"}
    given = {"service_account": json.dumps(account | {"token_uri": "https://example.net"}), "shared_drive": "0A"}
    assert json.loads(with_changes(create("gdrive"), given).secrets["service_account"]) == account


@pytest.mark.parametrize(
    ("url", "bucket"),
    [("https://192.0.2.1", "backups"), ("https://[2001:db8::1]:9000", "backups"), ("https://s3.example.net", "a.b.c")],
)
def test_bucket_that_cannot_be_part_of_the_host_name_is_refused(url: str, bucket: str) -> None:
    assert create("s3", url=url, bucket=bucket).bucket == bucket
    with pytest.raises(Invalid, match="--bucket-in-host"):
        create("s3", url=url, bucket=bucket, bucket_in_host=True)


def test_name_with_the_bucket_is_the_one_whose_addresses_are_checked() -> None:
    spec = create("s3", url="https://s3.example.net", bucket="backups", bucket_in_host=True)
    assert server_of(spec) == "backups.s3.example.net"


def test_limit_of_connections_stays_until_it_is_set_to_0() -> None:
    limited = with_changes(create("ftp", connections=3), {"user": "other"})
    assert (limited.settings.connections, with_changes(limited, {"connections": 0}).connections) == (3, 0)


@pytest.mark.parametrize("changes", [{"connections": 2}, {"bucket_in_host": True}])
def test_new_settings_need_level_4_since_an_older_node_would_drop_them(changes: dict[str, Any]) -> None:
    assert encode_for_level(StoreDestination(name="d", settings=create("s3").settings), 3).version == 1
    with pytest.raises(Conflict, match="requires feature level 4"):
        encode_for_level(StoreDestination(name="d", settings=create("s3", bucket="backups", **changes).settings), 3)
