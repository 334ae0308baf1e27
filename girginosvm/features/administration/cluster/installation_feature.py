"""Installations: girginosvm is installed on new hosts over SSH, and they join the cluster."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.administration.cluster import (
    installation_commands,
    installation_requests,
    installation_responses,
)

MANIFEST: Final = Feature(
    name="installation",
    actions=(
        installation_requests.ShowHostKey,
        installation_requests.InstallNode,
        installation_requests.ListInstallations,
        installation_requests.ShowInstallation,
        installation_commands.ReportInstallation,
    ),
    schema_names={installation_responses.Step: "InstallationStep"},
    # The node connects to addresses that the caller chooses, and a host that joins receives the cluster's keys.
    admin_permissions=("installation",),
    event_messages={
        "installation.done": "girginosvm was installed on {address} over SSH; it is node {name}",
        "installation.failed": "the installation of girginosvm on {address} over SSH failed: {why}",
    },
)
