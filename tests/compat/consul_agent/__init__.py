"""The local agent, as a real process beside a real member."""
