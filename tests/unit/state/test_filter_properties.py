"""Any filter gives a page or a refusal that names it, in every list."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from girginosvm.core.action import ListQuery
from girginosvm.core.errors import Invalid
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.vm.queries import COLUMNS, ListVms
from girginosvm.state.pagination import fetch_page
from tests.support.feature_engine import Engine
from tests.support.node_records import create_vm
from tests.unit.state.test_pagination import SQL, ListToys, Reader, create_table

OPERATORS = ("=", "!=", "~", "<", ">=")
EDGES = (
    *("", "true", "0", "-1", "1.5", "9" * 18, "9" * 19, "-" + "9" * 18, "1e999", "nan", "٣", "'", "%", "a;b=c", "\0"),
    *("\ud800", "2026-01-31", "2026-02-31", "0001-01-01T00:00+23:59", "9999-12-31T23:59:59-23:59", "2026-W54-1"),
)
CONDITIONS = st.tuples(
    st.sampled_from([*COLUMNS, "", "unknown"]),
    st.sampled_from([*OPERATORS, "==", "<>", "!~", ""]),
    st.sampled_from(EDGES) | st.text(max_size=12),
).map("".join)


@pytest.fixture(scope="module")
def cluster():
    engine = Engine()
    engine.furnish()
    for name, external_id in (("web", "1"), ("db", "true")):
        create_vm(engine, name, external_id=external_id)
    yield engine
    engine.close()


def fetch(cluster, query):
    """Return the page, or the error if the filter is refused."""
    try:
        return query.fetch(cluster.reader)
    except Invalid as error:
        refusal = error
    assert (refusal.code, refusal.field_errors[0].pointer) == ("list-invalid", "/filter")
    return refusal


def names(cluster, text):
    page = fetch(cluster, ListVms(filter=text))
    return None if isinstance(page, Invalid) else {vm.name for vm in page.items}


@settings(max_examples=200)
@given(conditions=st.lists(CONDITIONS | st.text(max_size=20), min_size=1, max_size=3))
def test_filter_is_refused_or_selects_what_all_of_its_conditions_select(cluster, conditions):
    parts = [names(cluster, condition) for condition in conditions]
    assert names(cluster, ",".join(conditions)) == (None if None in parts else set.intersection(*parts))


def test_every_field_of_every_list_takes_extreme_values(cluster):
    """Fails if a filter with an extreme value raises anything but `list-invalid` for `/filter`, or if a list does not
    name its fields."""
    kinds = [kind for kind in REGISTRY.actions if issubclass(kind, ListQuery) and not kind.action.path_fields]
    assert kinds
    for kind in kinds:
        fields = fetch(cluster, kind(filter="unknown=1")).detail.partition("available: ")[2].split(", ")
        assert all(fields), kind
        for n, (field, value) in enumerate((field, value) for field in fields for value in EDGES):
            fetch(cluster, kind(filter=f"{field}{OPERATORS[n % len(OPERATORS)]}{value}"))


def test_true_is_1_only_in_fields_that_are_true_or_false(cluster):
    assert names(cluster, "external_id=true") == {"db"}
    assert names(cluster, "ours=true") == {"web", "db"}


def test_long_filter_reads_the_table_once_for_each_field():
    statements = []
    db = create_table([("a", 1, None)])
    db.exec_trace = lambda cursor, sql, values: statements.append(sql) or True
    rows, _ = fetch_page(Reader(db), SQL, {"size": "size"}, ListToys(filter=",".join(["size>0"] * 140)))
    assert (len(rows), len(statements)) == (1, 2)
