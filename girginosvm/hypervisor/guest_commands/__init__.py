"""Commands that run inside guests."""
