"""Requests to install girginosvm on a new host over SSH.

The node that receives them does the work itself. Password and private key stay in the memory of its agent until the
installation ends: they are in no log entry, file, command line or answer.
"""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import Name, field
from girginosvm.features.administration.cluster import installation_responses

Address = Annotated[
    str,
    field(
        "IP address or DNS name of the new host.",
        pattern=r"^[A-Za-z0-9:]([A-Za-z0-9.:-]{0,251}[A-Za-z0-9:])?$",
        pattern_help="an IP address or a DNS name",
        max_length=253,
        form={"group": "host", "hint": "new-host"},
    ),
]
Port = Annotated[int, field("Port of its SSH server.", ge=1, le=65_535, form={"group": "host"})]


@action(
    "POST /v1/installations/host-key",
    cli="node host-key",
    permission="installation.create",
    summary="Show the SSH host key of a new host",
    response=installation_responses.HostKey,
    positionals=("address",),
    examples=("girginosvm node install --show-host-key 192.0.2.12",),
)
class ShowHostKey(AgentRequest, frozen=True, kw_only=True):
    """Compare the fingerprint with the one that the host itself shows:
    `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub`."""

    address: Address
    port: Port = 22


@action(
    "POST /v1/installations",
    cli="node install",
    permission="installation.create",
    summary="Install girginosvm on a new host over SSH, and add it to the cluster",
    response=installation_responses.Installation,
    status=202,
    positionals=("address",),
    examples=(
        "girginosvm node install 192.0.2.12",
        "girginosvm node install 192.0.2.12 --user ada --host-key SHA256:... --password-file - <<< 'a long password'",
    ),
)
class InstallNode(AgentRequest, frozen=True, kw_only=True):
    """The host needs AlmaLinux 10 or Debian 13, an SSH server, and a connection to the connected node. If an
    installation was interrupted, run the command again: it continues."""

    address: Address
    host_key: Annotated[
        str,
        field(
            "Fingerprint of the host's SSH key, from `node install --show-host-key`. Any other key is refused.",
            pattern=r"^(SHA256:[A-Za-z0-9+/]{43}=?)?$",
            pattern_help="a fingerprint such as SHA256:... with 43 characters after the colon",
            max_length=51,
        ),
    ] = ""
    user: Annotated[
        str,
        field(
            "User to sign in as: root, or one who may use sudo.",
            pattern=r"^[A-Za-z0-9_][A-Za-z0-9_.@\\-]{0,63}$",
            pattern_help="the name of a user",
            max_length=64,
            form={"group": "access"},
        ),
    ] = "root"
    password: Annotated[
        str,
        field(
            "Password of the user, also for sudo.",
            max_length=256,
            secret="hash",
            form={"group": "access", "hint": "ssh-password"},
        ),
    ] = ""
    private_key: Annotated[
        str,
        field(
            "Private SSH key of the user.",
            max_length=16_384,
            secret="seal",
            file="private-key",
            form={"group": "access"},
        ),
    ] = ""
    passphrase: Annotated[
        str, field("Passphrase of the private key.", max_length=256, secret="hash", form={"group": "access"})
    ] = ""
    witness: Annotated[bool, field("Install a witness: it votes and runs no VMs.", form={"group": "member"})] = False
    name: Annotated[
        Name | None,
        field("Name of the new node. Default: the host's name.", form={"group": "member", "hint": "host-name"}),
    ] = None
    port: Port = 22


@action(
    "GET /v1/installations",
    cli="installation list",
    permission="installation.read",
    summary="List installations over SSH, newest first",
    response=installation_responses.Installations,
)
class ListInstallations(AgentRequest, frozen=True, kw_only=True):
    """Shows the installations that the connected node has begun since its service started. The event log has the
    results of all installations."""


@action(
    "GET /v1/installations/{installation}",
    cli="installation show",
    permission="installation.read",
    summary="Show an installation over SSH",
    response=installation_responses.Installation,
)
class ShowInstallation(AgentRequest, frozen=True, kw_only=True):
    """Shows its steps, and the last lines of the installer."""

    installation: Annotated[str, field("ID of the installation.", min_length=1, max_length=64)]
