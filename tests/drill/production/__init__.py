"""The production rehearsal: the manual's recipes, executed under a workload and faults."""
