"""Sends one kind of expensive request for some seconds, as often as the limits of the portal allow.

The arguments are the port, the kind, the seconds, and a cookie for each customer. Each request is valid, and has to
succeed unless a limit refuses it. The process has the lowest priority, since real clients do not use the node's cores.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import sys
from collections.abc import Iterator
from typing import Any

import aiohttp

from tests.support.portal import unverified_tls

PASSWORD = "plum river engine lamp"
Request = tuple[str, str, Any]
# The most that a tenant may send.
RULES, ADDRESSES_PER_RULE, YAML_KEYS, PAGE_ROWS = 100, 4, 1490, 100


def firewalls() -> Iterator[Request]:
    """Each differs from the one before, and has IPv6 addresses, which take longer."""
    for turn in itertools.count(1):
        sources = (
            ",".join(f"2001:0db8:{turn:x}:{rule:x}::{2 * n}" for n in range(ADDRESSES_PER_RULE))
            for rule in range(RULES)
        )
        rules = [{"protocol": "tcp", "ports": "22", "source": source, "comment": "x" * 20} for source in sources]
        yield "POST", "/v1/vms/web/firewall", {"rules": rules}


def new_vms() -> Iterator[Request]:
    """Each setting is also compared with the known ones."""
    user_data = "#cloud-config\n" + "".join(f"setting{number}: a\n" for number in range(YAML_KEYS))
    for turn in itertools.count():
        yield "POST", "/v1/vms", {"name": f"vm{turn}", "plan": "small", "image": "tiny", "user_data": user_data}


KINDS = {
    "firewalls": firewalls,
    "user-data": new_vms,
    "passwords": lambda: itertools.repeat(("POST", "/v1/auth/confirm", {"password": PASSWORD})),
    "small changes": lambda: itertools.cycle(
        ("POST", "/v1/vms/web/firewall", {"rules": [{"protocol": "tcp", "ports": port}]}) for port in ("22", "80")
    ),
    "long lists": lambda: itertools.repeat(("GET", f"/v1/events?limit={PAGE_ROWS}", None)),
}


async def send_for(port: int, kind: str, seconds: float, cookies: list[str]) -> int:
    """Return how many requests have succeeded."""
    count = 0

    async def send(cookie: str, method: str, path: str, body: Any) -> None:
        headers = {"Cookie": cookie, "X-Requested-With": "benchmark"}
        while True:
            async with session.request(method, path, headers=headers, json=body) as answer:
                text = await answer.text()
            if answer.status < 300:
                return
            assert json.loads(text)["code"] in ("too-many", "portal-busy", "sign-in-busy"), text
            await asyncio.sleep(0.25)

    async def repeat(cookie: str) -> None:
        nonlocal count
        for request in KINDS[kind]():
            await send(cookie, *request)
            count += 1

    connector = aiohttp.TCPConnector(ssl=unverified_tls())
    async with aiohttp.ClientSession(f"https://127.0.0.1:{port}", connector=connector) as session:
        for cookie in cookies:  # from now on the portal knows these as customers
            await send(cookie, "GET", "/v1/auth/whoami", None)
        print("ready", flush=True)
        async with asyncio.TaskGroup() as group:
            clients = [group.create_task(repeat(cookie)) for cookie in cookies]
            await asyncio.sleep(seconds)
            for client in clients:
                client.cancel()
    return count


if __name__ == "__main__":
    os.nice(19)
    print(asyncio.run(send_for(int(sys.argv[1]), sys.argv[2], float(sys.argv[3]), sys.argv[4:])))
