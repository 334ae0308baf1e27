"""Shows what a migration would find, without starting one."""
