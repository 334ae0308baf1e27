"""Overloads the portal of the benchmark for some seconds. The arguments are its port, the seconds, and cookies.

Customers list their VMs and visitors sign in, from a fixed number of connections, and nobody obeys Retry-After. The
process has the lowest priority, since real clients do not use the cores of the node.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import sys
import time
from collections import Counter
from typing import Any

import aiohttp

from tests.support.portal import unverified_tls

CONNECTIONS_PER_CUSTOMER = 5
VISITORS = 20
# Each connection sends at most so many requests a second: 2,400 for all, or ten times the limits of the portal.
RATE = 20
# In this time the bursts that the portal allows are used up.
WARM_UP_S = 4.0


async def overload(port: int, seconds: float, cookies: list[str]) -> dict[str, tuple[float, float]]:
    """Return for each kind of request how many a second were answered, and how many refused."""
    counts: Counter[tuple[str, bool]] = Counter()
    addresses = (f"198.51.100.{number}" for number in itertools.cycle(range(1, 255)))

    async def repeat(kind: str, method: str, path: str, headers: dict[str, str], body: Any = None) -> None:
        while True:
            began, all_headers = time.perf_counter(), headers | {"X-Forwarded-For": next(addresses)}
            async with session.request(method, path, headers=all_headers, json=body) as answer:
                await answer.read()
            assert answer.status in (200, 401, 429, 503), answer.status
            counts[kind, answer.status in (200, 401)] += 1
            await asyncio.sleep(began + 1 / RATE - time.perf_counter())

    connector = aiohttp.TCPConnector(ssl=unverified_tls(), limit=0)
    async with aiohttp.ClientSession(f"https://127.0.0.1:{port}", connector=connector) as session:
        for cookie in cookies:  # from now on the portal knows these as customers
            await session.get("/v1/auth/whoami", headers={"Cookie": cookie}, raise_for_status=True)
        lists = [repeat("lists", "GET", "/v1/vms", {"Cookie": cookie}) for cookie in cookies * CONNECTIONS_PER_CUSTOMER]
        bodies = [{"email": f"nobody{number}@example.org", "password": "a forgotten one"} for number in range(VISITORS)]
        sign_ins = [repeat("sign-ins", "POST", "/v1/auth/login", {}, body) for body in bodies]
        async with asyncio.TaskGroup() as group:
            clients = [group.create_task(client) for client in (*lists, *sign_ins)]
            await asyncio.sleep(WARM_UP_S)
            print("overloaded", flush=True)
            counts.clear()
            await asyncio.sleep(seconds)
            for client in clients:
                client.cancel()
    return {kind: (counts[kind, True] / seconds, counts[kind, False] / seconds) for kind in ("lists", "sign-ins")}


if __name__ == "__main__":
    os.nice(19)
    print(json.dumps(asyncio.run(overload(int(sys.argv[1]), float(sys.argv[2]), sys.argv[3:]))))
