"""Questions to another node."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from girginosvm.core.errors import Unavailable
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.monitoring.metrics.requests import ListNodeLoad, NodeLoad
from tests.support.node_records import create_cluster


async def test_error_names_the_unreachable_node_and_no_error_number(engine):
    create_cluster(engine, "n2")

    @asynccontextmanager
    async def forward(node, request):
        raise Unavailable("node-unreachable", "cannot connect to 192.0.2.2:1996: [Errno 111] Connect call failed")
        yield

    async def read(query):
        return query(engine.reader)

    context = SimpleNamespace(read=read, peers=SimpleNamespace(forward=forward))
    with pytest.raises(Unavailable) as caught:
        await ask_node(context, "n2", ListNodeLoad(node="n2"), None, NodeLoad)
    assert (caught.value.code, caught.value.detail) == ("node-unreachable", "node n2 is unreachable")
