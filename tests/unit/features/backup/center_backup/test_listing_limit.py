"""Each listing of a destination is a process, and every viewer may request one."""

import asyncio
import contextlib

from girginosvm.core.backup.archives import ListArchives
from girginosvm.features.backup.center_backup.handlers import list_backups
from girginosvm.features.backup.center_backup.requests import ListCenterBackups
from tests.unit.features.backup.check.test_backup_checks import Cluster


async def test_two_listings_run_at_a_time_and_the_others_wait(tmp_path):
    cluster, running, counts = Cluster(tmp_path), [], []

    async def list_archives(job, _progress):
        running.append(job)
        counts.append(len(running))
        for _ in range(50):
            await asyncio.sleep(0)
        running.pop()
        return []

    with contextlib.closing(cluster.engine):
        cluster.context.workers.answers[ListArchives] = list_archives
        request = ListCenterBackups(destination=cluster.destination)
        await asyncio.gather(*(list_backups(cluster.context, request, None) for _ in range(10)))
    assert (len(counts), max(counts)) == (10, 2)
