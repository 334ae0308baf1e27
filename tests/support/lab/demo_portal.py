"""Gives the demo a tenant portal, and a customer with a user and a VM."""

from __future__ import annotations

import secrets
from pathlib import Path

from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until

PORTAL_PORT = 1998
# The panels are at 127.0.0.1. With another host name, browsers keep the cookies of both apart.
PORTAL_URL = f"https://localhost:{PORTAL_PORT}"
CUSTOMER = "acme"
EMAIL = "ada@acme.example"


def set_up_portal(cluster: LabCluster, center: str, vm: str) -> None:
    """Enable the portal on this center, and give the VM to a new customer."""
    node = cluster.nodes[center]
    node("portal", "enable", "--public-url", PORTAL_URL)
    node("portal", "set", "--name", "Example Cloud", "--support", "help@example.net")
    node("customer", "create", "--name", CUSTOMER, "--email", EMAIL, "--self-service")
    password_file = _password_file(cluster)
    password_file.touch(mode=0o600)
    password_file.write_text(secrets.token_hex(8))
    node("customer", "user", "add", CUSTOMER, "--email", EMAIL, "--role", "owner", f"--password-file={password_file}")
    node("vm", "set", vm, "--project", CUSTOMER)
    wait_until(lambda: [each["state"] for each in node("portal", "status")["centers"]] == ["serving"], 90, "the portal")


def describe_portal(cluster: LabCluster) -> list[str]:
    """Return the lines of the demo's summary that say where and how the customer signs in."""
    password_file = _password_file(cluster)
    if not password_file.exists():  # the running demo is of an earlier release
        return []
    return [
        f"portal    {PORTAL_URL} (for the customer {CUSTOMER}, who owns the first VM)",
        f"          {EMAIL} with the password {password_file.read_text()}",
    ]


def _password_file(cluster: LabCluster) -> Path:
    return cluster.state / "portal-password"
