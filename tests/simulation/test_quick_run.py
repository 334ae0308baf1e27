"""The quick run has one case of each test, with the exceptions of ``quick_run.toml``."""

from tests.simulation.quick_run import Case, Exceptions, read_exceptions

CASES = [Case(function, {"fault": fault, "seed": seed}) for function in "abc" for seed in (1, 2) for fault in "xy"]


def test_first_case_is_quick_unless_the_test_is_listed():
    answers = Exceptions(each={"b": ["fault"]}, further=["c"]).are_quick(CASES)
    quick = [(case.function, *case.parameters.values()) for case, kept in zip(CASES, answers, strict=True) if kept]
    assert quick == [("a", "x", 1), ("b", "x", 1), ("b", "y", 1)]


def test_entries_without_a_test_or_parameter_are_found():
    exceptions = Exceptions(each={"a": ["fault", "seed"], "b": ["step"], "d": ["fault"]}, further=["c", "e"])
    assert exceptions.find_unused(CASES) == ["e", "b", "d"]


def test_each_listed_file_exists():
    assert [path for path in read_exceptions() if not path.is_file()] == []
