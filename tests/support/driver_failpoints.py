"""Lists the failpoints that ``with_failpoints`` puts around a driver."""

import inspect


def failpoint_names(interface: type, name: str) -> tuple[str, ...]:
    """Return the sorted names of the failpoints around ``interface``: what crash tests have to cover."""
    methods = sorted(key for key, value in vars(interface).items() if inspect.iscoroutinefunction(value))
    return tuple(f"{name}.{method}:{side}" for method in methods for side in ("before", "after"))
