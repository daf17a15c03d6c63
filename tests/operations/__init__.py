"""Operations of the core: cluster, maintenance, grants, monitoring."""
