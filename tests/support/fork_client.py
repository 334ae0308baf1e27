"""``python -I -S fork_client.py MODULE ARGUMENTS`` does what ``python -m MODULE ARGUMENTS`` does, in a process that is
forked from ``fork_server.py``. It is for emulated hosts, and imports little, so that it starts quickly there.

The first client starts the server, which then runs until the host ends. The forked process gets the environment, the
directory and the standard streams of its client, but the session of the server. Signals to the client do not reach it.
"""

from __future__ import annotations

import _socket
import marshal
import os
import sys

ADDRESS = "\0girginosvm-fork-server"  # abstract, so it is free again when the server has ended
CHECKOUT = os.path.abspath(f"{__file__}/../../..")
COMMAND = (sys.executable, "-I", "-S", __file__)


def start_server_if_missing() -> None:
    requests = _socket.socket(_socket.AF_UNIX, _socket.SOCK_DGRAM)
    try:
        requests.bind(ADDRESS)
    except OSError:
        return  # the server has the address
    else:
        argv = [sys.executable, "-m", "tests.support.fork_server"]
        streams = [(os.POSIX_SPAWN_DUP2, requests.fileno(), 0), (os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)]
        # As in the daemons, aiohttp loads no CA certificates when it is imported.
        variables = {"PYTHONPATH": CHECKOUT, "SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": os.devnull}
        os.posix_spawn(argv[0], argv, {**os.environ, **variables}, file_actions=streams)
    finally:
        requests.close()


def main() -> int:
    start_server_if_missing()
    reader, writer = os.pipe()
    request = marshal.dumps((sys.argv[1], sys.argv[2:], dict(os.environ), os.getcwd()))
    descriptors = b"".join(number.to_bytes(4, sys.byteorder) for number in (writer, 0, 1, 2))
    sender = _socket.socket(_socket.AF_UNIX, _socket.SOCK_DGRAM)
    sender.sendmsg([request], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, descriptors)], 0, ADDRESS)
    os.close(writer)
    with open(reader, "rb") as status:
        lines = status.readlines()  # the process id and the exit code
    if len(lines) != 2:
        raise SystemExit("the fork server has ended")
    code = int(lines[1])
    return code if code >= 0 else 128 - code  # after a signal, as in a shell


if __name__ == "__main__":
    sys.exit(main())
