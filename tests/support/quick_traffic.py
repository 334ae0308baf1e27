"""Runs girginosvm with an agent that reports traffic at once: ``python -m tests.support.quick_traffic raft|agent``.

Each byte counts as a mebibyte, so that the first report shows in a system that rounds to those.
"""

import sys

from girginosvm.__main__ import main

if __name__ == "__main__":
    if sys.argv[1] == "agent":
        from girginosvm.features.tenants.usage import reconciler
        from girginosvm.features.tenants.usage.meter import TrafficMeter

        add = TrafficMeter.add
        TrafficMeter.add = lambda meter, new: add(
            meter, new._replace(received_bytes=new.received_bytes << 20, sent_bytes=new.sent_bytes << 20)
        )
        reconciler.REPORT_INTERVAL_MS = 0
        reconciler.TrafficReconciler.resync_s = 0.5
    sys.exit(main())
