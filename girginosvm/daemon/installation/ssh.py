"""Connections to new hosts and to sources of imports over SSH. The host key is known before anything is sent.

Nothing of this host's own SSH set-up is used: no configuration, known hosts, keys or agent.
"""

from __future__ import annotations

import asyncio
import ipaddress
import os
import socket
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from girginosvm.core.errors import Conflict, HostError, Invalid, Problem, SafetyCheckFailed
from girginosvm.core.parsing.host_port import unreachable_host_reason
from girginosvm.core.parsing.pem import to_pem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

if TYPE_CHECKING:
    from asyncssh import SSHClientConnection, SSHKey

# asyncssh takes half a second and 20 MB to import, and is needed rarely.

_CONNECT_TIMEOUT_S: Final = 10.0
_SIGN_IN_TIMEOUT_S: Final = 30.0
# A host that does not answer for a minute is gone.
_KEEPALIVE_S: Final = 15
_KEEPALIVE_COUNT: Final = 4
# A host has a key of each type. The first one that it has is the one to confirm.
_KEY_TYPES: Final = (
    ("ssh-ed25519",),
    ("ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521"),
    ("rsa-sha2-512", "rsa-sha2-256"),
)
_NO_OWN_SETTINGS: Final[dict[str, Any]] = {"config": None}
# Processors compute AES themselves, so it is faster than the default, ChaCha20.
_BULK_SETTINGS: Final[dict[str, Any]] = {
    "encryption_algs": "^aes128-gcm@openssh.com,aes256-gcm@openssh.com",
    "compression_algs": None,
    "window": 16 << 20,
}


class Target(NamedTuple):
    """Where to connect: the address as the user gave it, the IP address that it stands for, and the port."""

    address: str
    ip: str
    port: int

    def __str__(self) -> str:
        return self.address if self.port == 22 else f"{self.address} port {self.port}"


class Credentials:
    """What a user signs in with. It is not a struct, so that no log or error can show it."""

    def __init__(self, user: str, *, password: str = "", private_key: str = "", passphrase: str = "") -> None:
        self.user = user
        self.password = password
        self.private_key = private_key
        self.passphrase = passphrase

    def hide(self, text: str) -> str:
        """Replace the password and the passphrase in a text that came from the host."""
        for secret in (self.password, self.passphrase):
            if secret:
                text = text.replace(secret, "(secret)")
        return text


async def resolve(address: str, port: int) -> Target:
    """Find the IP address of a host. Addresses that can never belong to another host are refused."""
    try:
        found = await asyncio.get_running_loop().getaddrinfo(address, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise Invalid(
            "install-address",
            phrase(
                "cannot find the host {address}: {reason}",
                address=address,
                reason=getattr(error, "strerror", None) or error,
            ),
            hint=phrase("check the name, or use the IP address"),
        ) from error
    ip = str(found[0][4][0])
    parsed = ipaddress.ip_address(ip.partition("%")[0])
    parsed = getattr(parsed, "ipv4_mapped", None) or parsed
    reason: Message | str = unreachable_host_reason(ip)
    if parsed.is_loopback:
        reason = phrase("{ip} is this node itself", ip=ip)
    elif parsed.is_link_local:
        reason = phrase("{ip} is a link-local address", ip=ip)
    if reason:
        raise Invalid(
            "install-address",
            phrase(
                "{address} is not the address of a host outside the cluster: {reason}", address=address, reason=reason
            ),
            hint=phrase("use the IP address at which the nodes of the cluster can reach the host"),
        )
    return Target(address, ip, port)


async def fetch_host_key(target: Target, fingerprint: str = "") -> SSHKey:
    """Return the host key with this fingerprint, or the first one without a fingerprint.

    Raises SafetyCheckFailed ``host-key-changed`` if the host has no such key.
    """
    await asyncio.to_thread(_load_library)
    import asyncssh

    presented = []
    for preferred in _KEY_TYPES:
        # OpenSSH may close the connection without a word if it has none of the types, and ESXi has no Ed25519.
        algorithms = [*preferred, *(name for others in _KEY_TYPES if others != preferred for name in others)]
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                key = await asyncssh.get_server_host_key(
                    target.ip, target.port, server_host_key_algs=algorithms, **_NO_OWN_SETTINGS
                )
        except asyncssh.KeyExchangeFailed:
            continue
        except (OSError, TimeoutError, asyncssh.Error) as error:
            raise connection_problem(target, error) from error
        if key is None:
            continue
        if fingerprint.rstrip("=") in ("", key.get_fingerprint()):
            return key
        presented.append(key.get_fingerprint())
    if presented:
        raise SafetyCheckFailed(
            "host-key-changed",
            phrase(
                "{target} does not have the SSH host key {fingerprint}; it has {presented}",
                target=target,
                fingerprint=fingerprint,
                presented=", ".join(dict.fromkeys(presented)),
            ),
            hint=phrase(
                "if the host was installed again, confirm its new key. If not, another host may be answering at this "
                "address"
            ),
        )
    raise HostError(
        "ssh-unreachable",
        phrase("{target} has no SSH host key of a supported type (Ed25519, ECDSA, RSA)", target=target),
    )


def unconfirmed_key(target: Target, key: SSHKey) -> Conflict:
    """The error for a host key that was not confirmed yet."""
    fingerprint = key.get_fingerprint()
    return Conflict(
        "host-key-unconfirmed",
        phrase(
            "the SSH host key of {target} has not been confirmed: {fingerprint} ({algorithm})",
            target=target,
            fingerprint=fingerprint,
            algorithm=key.get_algorithm(),
        ),
        hint=phrase(
            "if the host itself shows the same fingerprint, add: --host-key {fingerprint}", fingerprint=fingerprint
        ),
    )


async def connect(
    target: Target, key: SSHKey, credentials: Credentials, *, is_bulk: bool = False
) -> SSHClientConnection:
    """Sign in to a host that has this key. ``is_bulk`` tunes the connection for the transfer of disks."""
    import asyncssh

    # The passphrase is made into a key with bcrypt, which can take a second.
    client_keys = [await asyncio.to_thread(_read_private_key, credentials)] if credentials.private_key else None
    try:
        return await asyncssh.connect(
            target.ip,
            target.port,
            known_hosts=([key], [], []),
            username=credentials.user,
            password=credentials.password or None,
            client_keys=client_keys,
            agent_path=None,
            gss_auth=False,
            gss_kex=False,
            host_based_auth=False,
            x509_trusted_certs=None,
            x509_trusted_cert_paths=[],
            connect_timeout=_CONNECT_TIMEOUT_S,
            login_timeout=_SIGN_IN_TIMEOUT_S,
            keepalive_interval=_KEEPALIVE_S,
            keepalive_count_max=_KEEPALIVE_COUNT,
            **_NO_OWN_SETTINGS,
            **(_BULK_SETTINGS if is_bulk else {}),
        )
    except asyncssh.HostKeyNotVerifiable as error:  # it changed since it was fetched
        raise SafetyCheckFailed(
            "host-key-changed",
            phrase("{target} no longer has the confirmed SSH host key", target=target),
            hint=phrase("another host may be answering at this address; check it before you try again"),
        ) from error
    except (asyncssh.PermissionDenied, asyncssh.IllegalUserName) as error:
        raise _sign_in_problem(target, credentials) from error
    except (OSError, TimeoutError, asyncssh.Error) as error:
        raise connection_problem(target, error) from error


def _load_library() -> None:
    import asyncssh  # noqa: F401


def _read_private_key(credentials: Credentials) -> SSHKey:
    import asyncssh

    try:
        text = to_pem(credentials.private_key)
    except ValueError as error:
        raise Invalid("ssh-key-invalid", phrase("{reason}", reason=error)) from None
    try:
        return asyncssh.import_private_key(text.strip() + "\n", credentials.passphrase or None)
    except asyncssh.KeyEncryptionError as error:
        raise Invalid(
            "ssh-key-invalid",
            phrase("the passphrase of the private key is missing or wrong"),
            hint=phrase("give the passphrase, or use another key"),
        ) from error
    except (asyncssh.KeyImportError, ValueError) as error:
        raise Invalid(
            "ssh-key-invalid",
            phrase("this is not a complete private SSH key"),
            hint=phrase("use the whole file without the ending .pub, such as ~/.ssh/id_ed25519"),
        ) from error


def _sign_in_problem(target: Target, credentials: Credentials) -> Conflict:
    used = phrase("the private key") if credentials.private_key else phrase("the password")
    hint = phrase("check user and password")
    if credentials.private_key:
        hint = phrase(
            "add its public key to ~{user}/.ssh/authorized_keys on the host, or use the password", user=credentials.user
        )
    elif credentials.user == "root":
        hint = phrase(
            "check the password. AlmaLinux and Debian refuse passwords of root over SSH by default: "
            "use a private key, or a user who may use sudo"
        )
    return Conflict(
        "ssh-denied",
        phrase("{target} refused {used} of user {user}", target=target, used=used, user=credentials.user),
        hint=hint,
    )


def connection_problem(target: Target, error: BaseException) -> Problem:
    """Return the error for a connection that has failed or ended."""
    if isinstance(error, TimeoutError):
        reason = "no answer"
    elif isinstance(error, OSError):
        reason = os.strerror(error.errno) if error.errno else "connection failed"  # asyncio's text has no reason
    else:
        reason = str(error) or type(error).__name__
    return HostError(
        "ssh-unreachable",
        phrase("no SSH connection to {target}: {reason}", target=target, reason=reason[:200]),
        hint=phrase("check address and port, that the host is on, and that its firewall allows SSH from this node"),
    )
