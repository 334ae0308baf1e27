"""The API of a real agent in a thread of the test, without reconcilers.

Routes, sign-in, permissions, commands, queries and the event stream are those of the product. Nothing acts on a
request: the test sends the reports that nodes would send, so it can hold any state, such as a starting VM.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Coroutine
from pathlib import Path
from typing import Any, cast

from aiohttp import web

from girginosvm.core import settings
from girginosvm.core.clock import LogClock, SystemClock, SystemRandomSource
from girginosvm.core.logger import Logger
from girginosvm.core.system.package_data import ASSETS, DOCS
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.daemon.agent.change_feed import ChangeFeed
from girginosvm.daemon.agent.controllers import ControllerManager
from girginosvm.daemon.agent.wiring import Dependencies, build_components
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.secrets import load_keyring
from girginosvm.daemon.seen_entry import SeenEntry
from girginosvm.features.administration.event.queries import events_of_entry, visible_events
from girginosvm.features.registry import REGISTRY
from girginosvm.http.app import create_app
from girginosvm.http.certificates.client_hello import is_node_hello
from girginosvm.http.events import EventHub
from girginosvm.http.listener import HttpListener
from girginosvm.raft.subscriptions import TablesChanged
from girginosvm.state.later_tables import LaterTables
from girginosvm.state.reader import ReaderPool
from tests.support.node_processes import LocalApi
from tests.support.staged_raft import LiveEngine, StagedRaft

CLUSTER = "0b9d1c52-7f6e-4f0e-9c83-4a3f4a0d2f10"
_TIMEOUT_S = 60


class StagedNode(LocalApi):
    """Serves the database of ``engine`` as the member ``member``, at ``url`` and on the agent's Unix socket."""

    def __init__(self, root: Path, engine: LiveEngine, member: str, name: str, **options: Any) -> None:
        super().__init__(root)
        self.config = settings.load(str(root), {}, fake_host=True, address="127.0.0.1", node_name=name, **options)
        self.engine = engine
        self._member = member
        self._is_cut = False
        self._changes: asyncio.Queue[TablesChanged | None] = asyncio.Queue()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._running = contextlib.AsyncExitStack()
        self.in_agent(self._running.enter_async_context(self._serve()))

    def in_agent[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the agent's thread, and return its result."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(_TIMEOUT_S)

    def cut(self, is_cut: bool) -> None:
        """End the event streams and refuse new ones, as a broken proxy would, or accept them again."""
        self._is_cut = is_cut
        if is_cut:
            self._loop.call_soon_threadsafe(self._hub.disconnect_all)

    def close(self) -> None:
        self.in_agent(self._running.aclose())
        self.in_agent(self._loop.shutdown_default_executor())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(_TIMEOUT_S)
        self._loop.close()

    @contextlib.asynccontextmanager
    async def _serve(self) -> AsyncIterator[None]:
        base = self._create_dependencies()
        await base.readers.prepare()
        keyring = load_keyring(self.config.path("pki", "cluster.key"), base.random_source)
        seen = SeenEntry(self.root / "seen", self._member, base.readers.read, base.log)
        identity = NodeIdentity(self._member, CLUSTER, 0)
        self.components = build_components(base, identity, keyring, seen, restart=lambda: None)
        self.context = self.components.node_context
        feed = asyncio.create_task((await self._create_feed(base)).run())
        listener = await self._listen(base.log)
        yield
        self._hub.disconnect_all()
        await listener.close()
        await self.components.installation.close()
        await self.context.host.close()
        self.engine.listeners.remove(self._publish)
        tasks = {feed, *asyncio.all_tasks()} - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        base.readers.close()

    def _create_dependencies(self) -> Dependencies:
        clock, log = SystemClock(), Logger(level="error")
        readers = ReaderPool(self.engine.path, LaterTables(REGISTRY.features))
        self.raft = StagedRaft(self.engine, self._member, readers.read_inline)
        return Dependencies(
            config=self.config,
            node_name=self.config.node_name,
            log=log,
            clock=clock,
            random_source=SystemRandomSource(),
            readers=readers,
            raft_client=cast(Any, self.raft),
            applied_index=AppliedIndex(),
            controllers=ControllerManager(log),
            log_clock=LogClock(clock),
        )

    async def _create_feed(self, base: Dependencies) -> ChangeFeed:
        incarnation, index = await base.readers.read(lambda reader: (reader.incarnation, reader.applied_index))
        self._hub = EventHub(
            incarnation,
            index,
            load_events=lambda index: base.readers.read_inline(lambda reader: events_of_entry(reader, index)),
            filter_events=visible_events,
        )
        await base.applied_index.advance(index)
        self.engine.listeners.append(self._publish)
        return ChangeFeed(
            self._changes,
            self._hub,
            base.applied_index,
            base.readers,
            node=self._member,
            is_same_member=lambda: True,
            controllers=base.controllers,
            log_clock=base.log_clock,
        )

    def _publish(self, change: TablesChanged) -> None:
        self._loop.call_soon_threadsafe(self._changes.put_nowait, change)

    async def _listen(self, log: Logger) -> HttpListener:
        @web.middleware
        async def refuse_streams(request: web.Request, handler: Any) -> Any:
            is_refused = self._is_cut and request.path == "/v1/events/stream"
            return web.Response(status=502) if is_refused else await handler(request)

        app = create_app(REGISTRY, self.components.backend, self._hub, log, assets=ASSETS, docs=DOCS)
        app.middlewares.insert(0, refuse_streams)
        listener, certificates = HttpListener(app), self.components.certificates
        certificates.ensure_certificate([self.config.node_name, "127.0.0.1"])
        for_nodes, for_users = (
            certificates.server_context(),
            certificates.server_context(request_client_certificate=False),
        )
        await listener.listen_unix(self.config.runtime_path("agent.sock"))
        self.port = await listener.listen_tls(
            "127.0.0.1", 0, lambda hello: for_nodes if is_node_hello(hello, accept_release_0_1=False) else for_users
        )
        self.components.membership.set_port(self.port)
        self.url = f"https://127.0.0.1:{self.port}/"
        return listener
