"""What no confined user may do, whether tenant or team: undo what an operator has decided."""
