"""Verifies releases of girginosvm, and hands them to the update service of the host."""
