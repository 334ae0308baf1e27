"""Adds pools on Ceph, NFS and a LUN to the databases of tests, as they are after a successful trial."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB
from girginosvm.core.storage.shared import CephSettings, LunSettings, NfsSettings
from girginosvm.features.storage.shared_pool.commands import StoreSharedPool
from girginosvm.features.storage.shared_pool.records import FenceProof
from girginosvm.features.storage.shared_pool.reports import PoolFigures, ReportSharedPool

CEPH = CephSettings(monitors=("127.0.0.1:3300",), pool="vms", user="gvm")
NFS = NfsSettings(server="127.0.0.1", export="/export")
LUN = LunSettings(wwid="36001405a1b2c3d4e5f60718293a4b5c6")
KEY = "AQAAAAAAAAAAABAAAAECAwQFBgcICQoLDA0ODw=="
PROVED = FenceProof(result="proved", took_ms=700)


def pool_command(name="ceph", settings=CEPH, **fields):
    """The command that a node proposes for a pool with a proved fence. Running agents then connect by themselves."""
    defaults = {"key": KEY if isinstance(settings, CephSettings) else "", "proof": PROVED}
    return StoreSharedPool(name=name, settings=settings, **defaults | fields)


def add_shared_pool(engine, name="ceph", settings=CEPH, *, free_gb=1000, **fields):
    """Add a pool to an ``Engine``, and let all its nodes report that they reach it. Returns its ID."""
    pool = engine.run(pool_command(name, settings, **fields))["pool"]
    for node in engine.rows("SELECT id FROM node ORDER BY id"):
        report_shared_pool(engine, pool, node["id"], free_gb=free_gb)
    return pool


def report_shared_pool(engine, pool, node, *, problem="", free_gb=1000, **figures):
    """Let a node report a pool: with a ``problem``, that it does not reach it."""
    figures = {"capacity_bytes": free_gb * GIB, "free_bytes": free_gb * GIB, "health": "ok"} | figures
    report = ReportSharedPool(
        pool=pool,
        node=node,
        revision=engine.rows("SELECT revision FROM shared_pool WHERE pool = ?", pool)[0]["revision"],
        problem_code=problem and "pool-unavailable",
        problem=problem,
        figures=None if problem else PoolFigures(**figures),
    )
    engine.run(report, node=node)
