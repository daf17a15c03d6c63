"""Groups: members with ranks, and barriers that no lost member can hold up."""
