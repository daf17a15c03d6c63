"""What the last release's manual shows, and this release changes on purpose."""

BREAKS: dict[str, str] = {
    "*Subscription.positions: removed": "upgrade-positions",
    "RetryPolicy.deadline: removed": "upgrade-retry-policy",
    "RetryPolicy: changed *": "upgrade-retry-policy",
    "*.auth.Login: changed cookie": "upgrade-cookie",
    "coordinator-etcd defaults: changed allowed-hosts": "upgrade-etcd-hosts",
}
"""For a pattern of the differences that `surface.py` finds, the anchor of its upgrade step in the
changelog. Empty this table after each release."""
