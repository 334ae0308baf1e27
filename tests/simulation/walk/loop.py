"""An event loop in virtual time with processes that can be killed, and Unix sockets in memory."""

from __future__ import annotations

import asyncio
import contextvars
import errno

from tests.simulation.failover.virtual_loop import VirtualLoop

_PROCESS: contextvars.ContextVar[Process | None] = contextvars.ContextVar("process", default=None)


class Process:
    """Runs a coroutine, and owns all tasks and sockets that it creates."""

    def __init__(self, coroutine):
        self.is_alive = True
        self.tasks, self.sockets = {}, []  # the tasks are the keys, which keeps their order
        context = contextvars.copy_context()
        context.run(_PROCESS.set, self)
        self.main = context.run(asyncio.create_task, coroutine)

    def kill(self):
        self.is_alive = False
        for task in list(self.tasks):
            task.cancel()
        for socket in self.sockets:
            socket.close()


def require_alive():
    """Raise CancelledError in a killed process. Unlike a real one, it would otherwise run its clean-up code."""
    process = _PROCESS.get()
    if process and not process.is_alive:
        raise asyncio.CancelledError


class _Connection(asyncio.Transport):
    """One end of a connection. Its protocol runs in the process that owns this end."""

    def __init__(self, protocol, context):
        super().__init__()
        self.peer, self._protocol, self._context, self._is_closed = None, protocol, context, False
        context[_PROCESS].sockets.append(self)
        self._call(protocol.connection_made, self)

    def _call(self, method, *arguments):
        asyncio.get_running_loop().call_soon(method, *arguments, context=self._context)

    def write(self, data):
        if not (self._is_closed or self.peer.is_closing()):
            self.peer._call(self.peer._protocol.data_received, bytes(data))

    def is_closing(self):
        return self._is_closed

    def close(self):
        if not self._is_closed:
            self._is_closed = True
            self._call(self._protocol.connection_lost, None)
            self.peer.close()


class _Server:
    def __init__(self, create_protocol):
        self.create_protocol, self.context, self.is_open = create_protocol, contextvars.copy_context(), True
        _PROCESS.get().sockets.append(self)

    def close(self):
        self.is_open = False


class ProcessLoop(VirtualLoop):
    """``forwards`` has, for the path of a socket, the path at which its connections arrive."""

    def __init__(self):
        super().__init__()
        self.forwards, self._servers = {}, {}

    def create_task(self, coroutine, **options):
        task = super().create_task(coroutine, **options)
        if process := _PROCESS.get():
            process.tasks[task] = None
            task.add_done_callback(process.tasks.pop)
        return task

    async def create_unix_server(self, create_protocol, path):
        self._servers[path] = _Server(create_protocol)
        return self._servers[path]

    async def create_unix_connection(self, create_protocol, path):
        server = self._servers.get(self.forwards.get(path, path))
        if server is None or not server.is_open:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        protocol = create_protocol()
        near = _Connection(protocol, contextvars.copy_context())
        far = _Connection(server.create_protocol(), server.context.copy())
        near.peer, far.peer = far, near
        await asyncio.sleep(0)
        return near, protocol

    async def create_datagram_endpoint(self, create_protocol, local_addr):
        socket, protocol = await super().create_datagram_endpoint(create_protocol, local_addr)
        _PROCESS.get().sockets.append(socket)
        return socket, protocol
