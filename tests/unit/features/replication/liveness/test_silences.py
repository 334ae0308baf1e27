"""Which silence of a node counts, and how long it is."""

from girginosvm.features.replication.liveness.silences import Silences

VOTERS = ("own", "host", "witness")


def probe(silences, start_ms, end_ms, answering):
    """Run the rounds of the monitor. Returns the number of probes to the host."""
    now_ms, count = start_ms, 0
    while now_ms < end_ms:
        for node in silences.take_due(now_ms, {"host"}):
            silences.on_sent(node)
            count += node == "host"
            if node in answering:
                silences.on_answer(node)
        silences.check_majority(VOTERS)
        now_ms += silences.pause_ms()
    return count


def start(answering=VOTERS):
    silences = Silences("own")
    silences.watch({"host", "witness"})
    assert probe(silences, 0, 1000, answering) == 10
    return silences, silences.by_node["host"]


def test_silence_of_800_ms_takes_36_probes():
    silences, host = start()
    assert probe(silences, 1000, 1800, {"witness"}) == 36
    silences.take_due(1800, {"host"})
    assert (host.length_ms, host.counts, silences.on_answer("host")) == (800, True, 900)


def test_pause_of_this_node_counts_as_one_lost_probe():
    silences, host = start()
    probe(silences, 1000, 1001, {"witness"})
    probe(silences, 6000, 6001, {"witness"})
    assert host.length_ms == 200


def test_probes_that_were_not_sent_do_not_count():
    silences, host = start()
    for now_ms in range(1000, 3000, 100):
        silences.take_due(now_ms, {"host"})
    assert host.length_ms == 0


def test_node_that_never_answered_is_not_suspected_and_seldom_probed():
    silences, host = start({"witness"})
    assert probe(silences, 1000, 11_000, {"witness"}) <= 11
    assert (host.counts, silences.on_answer("host")) == (False, 0)


def test_silence_does_not_count_again_when_the_majority_returns_first():
    silences, host = start()
    probe(silences, 1000, 1400, ())
    probe(silences, 1400, 5000, {"witness"})
    assert (host.counts, silences.on_answer("host")) == (False, 0)
    probe(silences, 5000, 6000, {"witness"})
    assert host.counts


def test_failed_node_gets_few_probes_in_the_time_that_they_are_tracked():
    silences, _ = start()
    assert probe(silences, 1000, 121_000, {"witness"}) < 450
