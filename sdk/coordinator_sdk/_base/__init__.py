"""What needs no connection: checks of arguments, and calls of the functions that users pass in."""
