"""Stand-ins for the jobs with which a node tries and measures a destination."""

from __future__ import annotations

from girginosvm.core.backup import destination_jobs as jobs
from girginosvm.core.errors import HostError


def serve(archive, workers, node):
    """Let these jobs succeed while the node reaches the destination in the archive. Returns the workers."""

    def answering(result):
        async def answer(job, progress):
            await archive.connect(0.5, job)
            if node in archive.cut_off_nodes:
                raise HostError(
                    "destination-failed", f"cannot use destination {job.destination.name}: no route to host"
                )
            return result

        return answer

    workers.answers.setdefault(jobs.TryDestination, answering(jobs.TriedDestination(is_shared=True)))
    workers.answers.setdefault(jobs.MeasureDestination, answering(jobs.MeasuredDestination(0, None)))
    workers.answers.setdefault(jobs.TryDeletion, answering(jobs.TriedDeletion("unknown")))
    return workers
