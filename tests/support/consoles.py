"""A client of the serial consoles of a node on a fake host, whose guests repeat their input."""

from __future__ import annotations

from girginosvm.http import websocket
from tests.support.node_processes import LocalApi


def create_ticket(node: LocalApi, vm: str, kind: str = "serial") -> str:
    """Return the path of the WebSocket."""
    return str(node.call("POST", f"/v1/vms/{vm}/console", {"kind": kind})["path"])


async def connect(node: LocalApi, path: str) -> websocket.WebSocketChannel:
    return await websocket.connect(f"ws://localhost{path}", unix_socket=str(node.root / "run/girginosvm/agent.sock"))


async def read_until(channel: websocket.WebSocketChannel, text: bytes) -> bytes:
    """Return ``text`` when the output ends with it, or nothing at the end of the console."""
    output = b""
    while not output.endswith(text):
        if not (chunk := await channel.receive()):
            return b""
        output += chunk
    return text


async def echo(node: LocalApi, vm: str, text: bytes) -> bytes:
    """Type a text, and return it when it has come back."""
    channel = await connect(node, create_ticket(node, vm))
    try:
        await channel.send(text)
        return await read_until(channel, text)
    finally:
        await channel.close()
