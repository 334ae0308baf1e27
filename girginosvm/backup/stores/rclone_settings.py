"""Translates a destination to the settings of rclone (rclone.org/docs, "Environment Variables").

Users never write settings of rclone themselves: some of those name programs to run.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final
from urllib.parse import urlsplit

import msgspec

from girginosvm.core.backup.destinations import DestinationSpec

_REMOTE: Final = "destination"
_DEFAULT_PORTS: Final = {"ftp": 21, "sftp": 22}
_IMPLICIT_TLS_PORT: Final = 990
_RSA_ALGORITHMS: Final = "rsa-sha2-512 rsa-sha2-256 ssh-rsa"


class RcloneSettings(msgspec.Struct, frozen=True):
    """``files`` has the contents of the files whose paths belong into further variables, by variable."""

    remote: str
    variables: dict[str, str]
    files: dict[str, str]


def server_of(spec: DestinationSpec) -> str:
    """Return the name or address of the server that an administrator has given, if any."""
    host = spec.host or urlsplit(spec.url).hostname or ""
    return f"{spec.bucket}.{host}" if host and spec.bucket_in_host else host


def rclone_settings(spec: DestinationSpec, bandwidth_bytes_s: int, obscure: Callable[[str], str]) -> RcloneSettings:
    """Return the settings for a remote destination. ``obscure`` encodes a password as rclone expects it."""
    options = {"ftp": _ftp, "sftp": _sftp, "s3": _s3, "webdav": _webdav, "gdrive": _gdrive}[spec.kind](spec)
    if password := spec.secrets.get("password"):
        options["pass"] = obscure(password)
    variables = {_variable(name): value for name, value in options.items() if value} | {
        "RCLONE_CONFIG": "/dev/null",
        "RCLONE_CONTIMEOUT": "15s",
        "RCLONE_TIMEOUT": "2m",
        # We retry ourselves. Only Google Drive needs rclone's pauses, for its rate limits.
        "RCLONE_LOW_LEVEL_RETRIES": "10" if spec.kind == "gdrive" else "1",
        "RCLONE_BUFFER_SIZE": "0",
        "RCLONE_BWLIMIT": f"{bandwidth_bytes_s}B" if bandwidth_bytes_s else "off",
    }
    if spec.kind == "s3":  # its own way to delete a directory destroys the old versions, which protect the backups
        variables["RCLONE_DISABLE"] = "Purge"
    if spec.connections:  # one step, such as a list of many directories, then needs one connection
        variables |= {"RCLONE_CHECKERS": "1", "RCLONE_TRANSFERS": "1"}
    files = {"SSL_CERT_FILE": spec.ca_cert, _variable("key_file"): spec.secrets.get("private_key", "")}
    if spec.kind == "sftp":  # without this file rclone accepts any server
        files[_variable("known_hosts_file")] = f"{_known_host(spec)} {spec.host_key}\n" if spec.host_key else "\n"
    path = f"{spec.bucket}/{spec.path}".rstrip("/") if spec.kind == "s3" else spec.path
    return RcloneSettings(f"{_REMOTE}:{path}", variables, {name: text for name, text in files.items() if text})


def port_of(spec: DestinationSpec) -> int:
    """Return the port of an FTP or SFTP server."""
    return spec.port or _DEFAULT_PORTS[spec.kind]


def _variable(option: str) -> str:
    return f"RCLONE_CONFIG_{_REMOTE}_{option}".upper()


def _login(spec: DestinationSpec) -> dict[str, str]:
    host = f"[{spec.host}]" if ":" in spec.host else spec.host
    return {"type": spec.kind, "host": host, "port": str(port_of(spec)), "user": spec.user}


def _known_host(spec: DestinationSpec) -> str:
    return f"[{spec.host}]:{port_of(spec)}"


def _ftp(spec: DestinationSpec) -> dict[str, str]:
    tls = {} if spec.insecure else {"tls" if spec.port == _IMPLICIT_TLS_PORT else "explicit_tls": "true"}
    # With TLS 1.3, large uploads to vsftpd fail with "426 Failure reading network stream".
    return _login(spec) | tls | {"disable_tls13": "true"}


def _sftp(spec: DestinationSpec) -> dict[str, str]:
    key_type = spec.host_key.partition(" ")[0]
    return _login(spec) | {
        "host_key_algorithms": _RSA_ALGORITHMS if key_type == "ssh-rsa" else key_type,
        # rclone would run commands on the server.
        "shell_type": "none",
        "disable_hashcheck": "true",
        "set_modtime": "false",
    }


def _s3(spec: DestinationSpec) -> dict[str, str]:
    return {
        "type": "s3",
        "provider": "Other" if spec.url else "AWS",
        "endpoint": spec.url,
        "region": spec.region,
        "access_key_id": spec.access_key,
        "secret_access_key": spec.secrets.get("secret_key", ""),
        "env_auth": "false",  # rclone would ask the metadata service of a cloud
        "no_check_bucket": "true",  # the key need not have the right to create buckets
        "force_path_style": "false" if spec.bucket_in_host else "",
        "version_at": spec.at,
        # Object lock requires a checksum, which rclone computes for a stream only if it uploads that in parts.
        "upload_cutoff": "0",
        "chunk_size": "32Mi",  # a pack is one part
        "upload_concurrency": "1",
        "no_head": "true",  # the server has compared the checksum; rclone 1.60 would ask for the file by its version
        "use_multipart_etag": "false",  # it is no MD5 in a bucket that is encrypted with KMS
    }


def _webdav(spec: DestinationSpec) -> dict[str, str]:
    return {"type": "webdav", "url": spec.url, "vendor": "other", "user": spec.user}


def _gdrive(spec: DestinationSpec) -> dict[str, str]:
    return {
        "type": "drive",
        "scope": "drive",
        "client_id": spec.client_id,
        "client_secret": spec.secrets.get("client_secret", ""),
        "token": spec.secrets.get("drive_token", ""),
        "service_account_credentials": spec.secrets.get("service_account", ""),
        "team_drive": spec.shared_drive,
        "use_trash": "false",  # deleted backups would still count against the quota
        "skip_gdocs": "true",
    }
