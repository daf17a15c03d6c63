"""etcd's discovery tokens, by which the first members of a new cluster find each other."""
