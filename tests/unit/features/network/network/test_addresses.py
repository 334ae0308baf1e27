"""Finding the lowest free address gives the same result as trying all addresses in order."""

from hypothesis import given
from hypothesis import strategies as st

from girginosvm.features.network.network.addresses import LeaseCount, lowest_free


@given(st.integers(0, 40), st.integers(0, 40), st.sets(st.integers(0, 90)))
def test_lowest_free_address_matches_linear_search(first: int, more: int, taken: set[int]) -> None:
    def count_leases(low: int, high: int) -> LeaseCount:
        leased_numbers = {one for one in taken if low <= one <= high}
        return LeaseCount(len(leased_numbers), max(leased_numbers, default=None))

    last = first + more
    expected = next((one for one in range(first, last + 1) if one not in taken), None)
    assert lowest_free(first, last, count_leases) == expected
