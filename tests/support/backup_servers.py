"""Real servers for each kind of destination, on loopback. They need root and the target system.

    with run_server("s3") as server:
        node.call("POST", "/v1/backup-destinations", server.request("offsite"))
        with open_destination(server.spec()) as destination: ...

``stop`` and ``start`` let a server be away. Its files stay, except those of moto, which has them in memory.

The kind "s3" is our own strict server, with object lock. moto and SeaweedFS accept more, but others have written them.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import json
import os
import secrets
import shlex
import shutil
import socket
import ssl
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from girginosvm.backup.stores.directory import create_marker
from girginosvm.core.backup.destinations import MARKER_NAME, DestinationSpec
from girginosvm.features.backup.destination.validation import SECRETS, fingerprint_of
from tests.support.certificates import Authority
from tests.support.host_logs import HostLogs, files
from tests.support.polling import poll_interval_s
from tests.support.ports import free_port
from tests.support.s3_server import Bucket, S3Server

KINDS = ("local", "ftp", "sftp", "s3", "webdav")
# The newest rclone and SeaweedFS, which `make soak` installs.
NEWEST_PROGRAMS = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "girginosvm/backup-servers/bin")
LOCKING_SERVERS = NEWEST_PROGRAMS.parents[1] / "locking-servers"  # MinIO and rest-server, likewise
_USER, _UID = "backups", 64_990
_START_TIMEOUT_S = 120


class Server:
    """``files`` is the directory that it serves, ``small`` one in it that holds 1 MiB. S3 servers use neither."""

    def __init__(self, state: Path) -> None:
        self.state, self.files, self.small = state, state / "files", state / "files/small"
        self.port = free_port()
        self.password = f"-p ş'\"{secrets.token_hex(12)}"
        self._process: subprocess.Popen[bytes] | None = None

    def fields(self) -> dict[str, Any]:
        """Return the kind, the settings and the secrets of a destination on this server."""
        raise NotImplementedError

    def script(self) -> str:
        """Write the configuration, and return the shell commands that run the server in its own namespaces."""
        raise NotImplementedError

    def request(self, name: str, **changes: Any) -> dict[str, Any]:
        """Return the body of the request that adds a destination on this server."""
        fields = self.fields()
        if "host_key" in fields:
            fields["host_key"] = fingerprint_of(fields["host_key"])
        return {"name": name, **fields, **changes}

    def spec(self, **changes: Any) -> DestinationSpec:
        """Return a destination on this server as a worker gets it."""
        fields = self.fields() | changes
        hidden = {name: text for name in SECRETS if (text := fields.pop(name, ""))}
        return DestinationSpec(id="d1", name="offsite", secrets=hidden, **fields)

    def behind(self, port: int) -> dict[str, Any]:
        """Return the settings that differ if the server is reached through another port."""
        url = self.fields().get("url")
        return {"url": url.replace(f":{self.port}", f":{port}")} if url else {"port": port}

    def start(self) -> None:
        command = ["unshare", "--mount", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", self.script()]
        with open(self.state / "log", "ab") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.state)
        self._wait_until(self._is_listening)

    def stop(self) -> None:
        """Kill the server and its sessions."""
        if (process := self._process) is not None:
            self._process = None
            # unshare ends when the first process of the namespace has ended, and that waits for all others.
            for child in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
                os.kill(int(child), 9)
            process.wait()

    def _is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def _wait_until(self, condition: Any) -> None:
        began = time.monotonic()
        while not condition():
            is_starting = self._process and self._process.poll() is None and time.monotonic() < began + _START_TIMEOUT_S
            assert is_starting, (self.state / "log").read_text(errors="replace")[-3000:]
            time.sleep(poll_interval_s(began))

    def _with_account(self, command: str) -> str:
        """Return a script in which the user exists. The files of the system are not changed."""
        hashed = subprocess.check_output(["openssl", "passwd", "-6", "-stdin"], input=self.password, text=True).strip()
        account = f"{_USER}:x:{_UID}:{_UID}::{self.files}:/bin/sh\n"
        (self.state / "passwd").write_text(Path("/etc/passwd").read_text() + account)
        (self.state / "shadow").write_text(f"{_USER}:{hashed}:20000:0:99999:7:::\n")
        mounts = "mount --bind passwd /etc/passwd; mount --bind shadow /etc/shadow; mount -t tmpfs -o mode=755 run /run"
        return f"{mounts}; mkdir /run/sshd /run/empty; {command}; exit"  # vsftpd cannot be process 1


class Directory(Server):
    """A share that is away is a directory without the marker."""

    def fields(self) -> dict[str, Any]:
        return {"kind": "local", "path": str(self.files)}

    def start(self) -> None:
        create_marker(self.files)
        create_marker(self.small)

    def stop(self) -> None:
        (self.files / MARKER_NAME).unlink(missing_ok=True)


class _TlsServer(Server):
    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.tls = Authority(state).credentials("server")

    def _login(self) -> dict[str, Any]:
        return {"user": _USER, "password": self.password, "ca_cert": self.tls.ca.read_text()}


class Vsftpd(_TlsServer):
    """It accepts only TLS."""

    more_settings = ""

    def fields(self) -> dict[str, Any]:
        return {"kind": "ftp", "host": "127.0.0.1", "port": self.port, **self._login()}

    def script(self) -> str:
        settings = (
            f"listen=YES listen_address=127.0.0.1 listen_port={self.port} anonymous_enable=NO local_enable=YES "
            f"write_enable=YES ssl_enable=YES rsa_cert_file={self.tls.certificate_and_key} pam_service_name=vsftpd "
            "secure_chroot_dir=/run/empty seccomp_sandbox=NO isolate=NO isolate_network=NO delay_failed_login=0 "
            f"ssl_ciphers=HIGH {self.more_settings}"
        )
        (self.state / "vsftpd.conf").write_text("\n".join(settings.split()) + "\n")
        return self._with_account(f"vsftpd {self.state}/vsftpd.conf")


class ImplicitVsftpd(Vsftpd):
    more_settings = "implicit_ssl=YES"

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.port = 990


class PlainVsftpd(Vsftpd):
    more_settings = "ssl_enable=NO"

    def fields(self) -> dict[str, Any]:
        return super().fields() | {"ca_cert": "", "insecure": True}


class SingleVsftpd(Vsftpd):
    more_settings = "max_per_ip=1"


class OpenSsh(Server):
    """It has three host keys, as a new installation has. The user has a password and ``private_key``."""

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        for name, kind in (("ed25519", "ed25519"), ("ecdsa", "ecdsa"), ("rsa", "rsa"), ("user", "ed25519")):
            bits = ("-b", "2048") if kind == "rsa" else ()
            subprocess.run(["ssh-keygen", "-q", "-t", kind, *bits, "-N", "", "-f", state / name], check=True)
        self.private_key = (state / "user").read_text()

    def public_key(self, name: str) -> str:
        return " ".join((self.state / f"{name}.pub").read_text().split()[:2])

    def fields(self) -> dict[str, Any]:
        login = {"user": _USER, "password": self.password, "host_key": self.public_key("ecdsa")}
        return {"kind": "sftp", "host": "127.0.0.1", "port": self.port, **login}

    def script(self) -> str:
        settings = (
            f"ListenAddress 127.0.0.1:{self.port}",
            *(f"HostKey {self.state / name}" for name in ("ed25519", "ecdsa", "rsa")),
            f"AuthorizedKeysFile {self.state}/user.pub",
            f"AllowUsers {_USER}",
            *("StrictModes no", "PerSourcePenalties no", "PidFile none", "DisableForwarding yes"),
            *("Subsystem sftp internal-sftp", "ForceCommand internal-sftp"),
        )
        (self.state / "sshd_config").write_text("\n".join(settings) + "\n")
        return self._with_account(f"/usr/sbin/sshd -D -e -f {self.state}/sshd_config")


class WebDav(_TlsServer):
    def fields(self) -> dict[str, Any]:
        return {"kind": "webdav", "url": f"https://127.0.0.1:{self.port}", **self._login()}

    def script(self) -> str:
        pem = self.tls.certificate_and_key
        options = f"--addr 127.0.0.1:{self.port} --cert {pem} --key {pem} --dir-cache-time 0s --config /dev/null"
        return f"exec rclone serve webdav {options} --user {_USER} --pass={shlex.quote(self.password)} files"


class OpenWebDav(Server):
    """It has neither TLS nor users."""

    def fields(self) -> dict[str, Any]:
        return {"kind": "webdav", "url": f"http://127.0.0.1:{self.port}", "insecure": True}

    def script(self) -> str:
        return f"exec rclone serve webdav --addr 127.0.0.1:{self.port} --dir-cache-time 0s --config /dev/null files"


class RestServer(_TlsServer):
    """restic's own REST server. The user may use only the directory of that name, which is ``repositories``."""

    options = ""

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.repositories = self.files / _USER

    def fields(self) -> dict[str, Any]:
        return {"kind": "rest", "url": f"https://127.0.0.1:{self.port}/{_USER}", **self._login()}

    def script(self) -> str:
        checksum = base64.b64encode(hashlib.sha1(self.password.encode()).digest()).decode()
        (self.state / "users").write_text(f"{_USER}:{{SHA}}{checksum}\n")
        pem = self.tls.certificate_and_key
        return (
            f"exec {LOCKING_SERVERS}/usr/bin/restic-rest-server --listen 127.0.0.1:{self.port} --path files "
            f"--tls --tls-cert {pem} --tls-key {pem} --htpasswd-file users --private-repos {self.options}"
        )


class AppendingRestServer(RestServer):
    options = "--append-only"


class RcloneRest(RestServer):
    def script(self) -> str:
        pem = self.tls.certificate_and_key
        options = f"--addr 127.0.0.1:{self.port} --cert {pem} --key {pem} --cache-objects=false --config /dev/null"
        login = f"--user {_USER} --pass={shlex.quote(self.password)}"
        return f"exec rclone serve restic {options} {login} {self.options} files"


class AppendingRcloneRest(RcloneRest):
    options = "--append-only"


class S3(Server):
    """What the servers for S3 have in common."""

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.password = secrets.token_hex(20)

    def fields(self) -> dict[str, Any]:
        place = {"url": f"http://127.0.0.1:{self.port}", "insecure": True, "bucket": "backups", "region": "us-east-1"}
        return {"kind": "s3", **place, "access_key": _USER, "secret_key": self.password}


class LockedBucket(S3):
    """It runs in this process, so a test can look into ``bucket`` and change its rules."""

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.bucket = Bucket("backups", _USER, self.password)
        self._context: ssl.SSLContext | None = None
        self._server: S3Server | None = None

    def start(self) -> None:
        self._server = S3Server(self.port, self.bucket, self._context)

    def stop(self) -> None:
        if self._server is not None:
            self._server.stop()
            self._server = None


class TlsBucket(LockedBucket):
    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.tls = Authority(state).credentials("server")
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.load_cert_chain(self.tls.certificate_and_key)

    def fields(self) -> dict[str, Any]:
        place = {"url": f"https://127.0.0.1:{self.port}", "insecure": False, "ca_cert": self.tls.ca.read_text()}
        return super().fields() | place


class Moto(S3):
    """It accepts any credentials."""

    def script(self) -> str:
        return f"exec /usr/bin/python3 -I -m moto.server -H 127.0.0.1 -p {self.port}"

    def start(self) -> None:
        super().start()
        options = ("--s3-provider=Other", f"--s3-endpoint=http://127.0.0.1:{self.port}", "--config=/dev/null")
        keys = (f"--s3-access-key-id={_USER}", f"--s3-secret-access-key={self.password}")
        command = ["rclone", "mkdir", ":s3:backups", *options, *keys]
        environment = {"PATH": os.environ["PATH"]}
        self._wait_until(lambda: not subprocess.run(command, env=environment, check=False).returncode)


class SeaweedFs(Moto):
    def script(self) -> str:
        credentials = [{"accessKey": _USER, "secretKey": self.password}]
        identity = {"name": _USER, "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"]}
        (self.state / "s3.json").write_text(json.dumps({"identities": [identity]}))
        if not (file := self.state / "ports").exists():  # its state has the addresses
            names = ("master.port", "volume.port", "filer.port")
            names += (*(f"{name}.grpc" for name in names), "s3.port.grpc")
            file.write_text(" ".join(f"-{name}={free_port()}" for name in names))
        return (
            f"mount -t tmpfs sockets /tmp; exec {NEWEST_PROGRAMS}/weed server -dir={self.state} -ip=127.0.0.1 "
            f"-ip.bind=127.0.0.1 {file.read_text()} -master.telemetry=false -master.volumeSizeLimitMB=256 "
            f"-volume.max=50 -volume.minFreeSpace=0 -s3 -s3.port={self.port} -s3.port.iceberg=0 -s3.config=s3.json"
        )


class MinIo(S3):
    """Its bucket has versions and an object lock of 30 days. ``allow`` gives the key a policy; it has none at first."""

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.root_password = secrets.token_hex(20)

    def script(self) -> str:
        return (
            f"MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD={self.root_password} MINIO_UPDATE=off MINIO_BROWSER=off "
            f"exec {LOCKING_SERVERS}/bin/minio server --certs-dir certs --address 127.0.0.1:{self.port} objects"
        )

    def start(self) -> None:
        super().start()
        self._wait_until(lambda: not self.mc("mb", "--ignore-existing", "--with-lock", "own/backups", check=False))
        self.mc("retention", "set", "--default", "governance", "30d", "own/backups")
        self.mc("admin", "user", "add", "own", _USER, self.password)

    def allow(self, policy: dict[str, Any]) -> None:
        (file := self.state / "policy.json").write_text(json.dumps(policy))
        self.mc("admin", "policy", "create", "own", "key", str(file))
        self.mc("admin", "policy", "attach", "own", "key", "--user", _USER, check=False)  # it fails the second time

    def mc(self, *arguments: str, check: bool = True) -> int:
        """Run MinIO's client as the administrator."""
        environment = {"MC_HOST_own": f"http://admin:{self.root_password}@127.0.0.1:{self.port}", "MC_UPDATE": "off"}
        command = [f"{LOCKING_SERVERS}/bin/mc", "--config-dir", str(self.state / "mc"), "--quiet", *arguments]
        return subprocess.run(command, env=environment | {"HOME": str(self.state)}, check=check).returncode


_SERVERS = {
    **{"local": Directory, "ftp": Vsftpd, "sftp": OpenSsh, "s3": LockedBucket, "webdav": WebDav},
    **{"ftp-implicit": ImplicitVsftpd, "ftp-plain": PlainVsftpd, "ftp-single": SingleVsftpd},
    **{"webdav-open": OpenWebDav, "s3-tls": TlsBucket, "moto": Moto, "seaweedfs": SeaweedFs, "minio": MinIo},
    **{"rest": RestServer, "rest-appending": AppendingRestServer},
    **{"rclone-rest": RcloneRest, "rclone-rest-appending": AppendingRcloneRest},
}


@contextlib.contextmanager
def run_server(kind: str) -> Iterator[Server]:
    """Run a server for one of ``KINDS``, or a variant of one."""
    with contextlib.ExitStack() as stack:
        state = Path(tempfile.mkdtemp(prefix="backup-server-", dir="/var/tmp"))  # the user must be able to enter it
        stack.callback(shutil.rmtree, state)
        state.chmod(0o711)
        server = _SERVERS[kind](state)
        server.small.mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "small", server.small], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", server.small], check=True)
        os.chown(server.files, _UID, _UID)
        stack.enter_context(HostLogs(f"{kind}-server", files(state, "log")))
        stack.callback(server.stop)
        server.start()
        yield server
