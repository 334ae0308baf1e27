"""The worker: a process for one long job, and the agent's side of it (ADR 0042)."""
