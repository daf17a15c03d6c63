"""Discovery: how the first members of a new cluster find each other."""
