"""The lists of commands that a terminal shows as help, and the reference of all commands."""
