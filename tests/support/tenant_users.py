"""Adds tenants with a password, and signs them in as their browsers do."""

from __future__ import annotations

from girginosvm.features.tenants.tenant.requests import AddTenant
from tests.support.tenant_api import Answer, Portal, TenantClient

EMAIL = "ada@example.org"
PASSWORD = "plum river engine lamp"
NEW_PASSWORD = "cedar window tiger salt"


async def add_user(portal: Portal, customer: str = "acme", *, password: str = PASSWORD, role: str = "owner") -> None:
    """Add ``EMAIL`` as an operator does."""
    await portal.as_operator(AddTenant(customer=customer, email=EMAIL, password=password, role=role))


async def sign_in(browser: TenantClient, password: str = PASSWORD, **fields: str) -> Answer:
    """Send the form of the sign-in page."""
    return await browser.send("POST", "/v1/auth/login", {"email": EMAIL, "password": password, **fields})


async def signed_in(portal: Portal, role: str = "owner") -> TenantClient:
    """Add ``EMAIL`` to acme, and return a browser with its session."""
    await add_user(portal, role=role)
    browser = portal.visitor()
    browser.user = (await sign_in(browser)).json["id"]
    return browser


async def use_link(browser: TenantClient, url: str, **fields: str) -> Answer:
    """Send what the page of a link sends."""
    return await browser.send("POST", "/v1/auth/link", {"secret": url.rpartition("/")[2], **fields})


async def is_signed_in(client: TenantClient) -> bool:
    """Return whether the session or token is accepted."""
    answer = await client.send("GET", "/v1/auth/whoami")
    assert answer.status in (200, 401), answer.text
    return answer.status == 200
