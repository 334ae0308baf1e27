"""The listener of a migration."""

import errno
import queue
import socket

import pytest

from girginosvm.hypervisor.migration import channel


def test_listener_goes_on_after_a_failed_accept_and_limits_its_connections(monkeypatch):
    failures, served, may_end = [OSError(errno.ECONNABORTED, "aborted")], queue.Queue(), queue.Queue()

    class Listener(socket.socket):
        def accept(self):
            if failures:
                raise failures.pop()
            return super().accept()

    def handle(connection):
        served.put(connection.recv(1))
        may_end.get()

    monkeypatch.setattr(channel, "_MAX_CONNECTIONS", 1)
    with Listener() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        for data in (b"1", b"2"):
            with socket.create_connection(listener.getsockname()) as client:
                client.send(data)
        channel._start_thread(channel._accept_all, listener, handle)
        assert served.get(timeout=10) == b"1"
        with pytest.raises(queue.Empty):
            served.get(timeout=0.1)
        may_end.put(None)
        assert served.get(timeout=10) == b"2"
    may_end.put(None)
