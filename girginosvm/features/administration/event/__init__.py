"""The event log: what happened, who did it, and why."""
