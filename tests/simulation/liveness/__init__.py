"""The liveness mode: a healthy majority must serve during and after long faults of the others."""
