"""Messages that were reworded on purpose. Any other difference from a release is a failure."""

from coordinator.api.error_wording import current_wording

REWORDED = {
    "; /openapi.json describes them": "; see /openapi.json for the available routes",
    "no such route; see": (
        "no such route; API paths look like /v1/kv/KEY, /v1/locks or /v1/services; see /docs or"
    ),
    "no topic 'none'": "topic 'none' does not exist",
    "it does not run, and no run has ended": "it is not running and has no recorded outcome",
    "a cron expression has 5,": "expected a cron expression with 5 fields",
    "minute hour day month weekday, and": "(minute hour day month weekday), or",
    "an interval looks like": "an interval such as",
    "can't be probed:": "cannot be probed: it must be",
    "the name of a host": "a host name",
    "from 1 to 250 of them": "must have from 1 to 250 messages",
    "written as key=value, once": "must have the form key=value; repeat the parameter",
    "domain: one of": "domain: must be one of",
    "is the text that came with the request": (
        "must be the unchanged `question` value of the request that is being answered"
    ),
    "is not kept; these are:": "is not a recorded metric; the available metrics are",
    "no such check; there are": "no such check; the available checks are",
    "is taken as": "was adjusted to",
    "the log lies in the data directory": "the log is stored in the data directory",
    "the log is cut by itself": "the log is truncated automatically",
    "the limit of streams is --max-streams-per-connection": (
        "use --max-streams-per-connection to limit streams"
    ),
    "elections need no head start here": "the first election timeout is not configurable",
    "members always ask before they vote": "pre-vote is always enabled",
    "passwords are hashed by scrypt": "passwords are hashed with scrypt",
    "what is acknowledged is on the disk": (
        "writes are always synced to disk before they are acknowledged"
    ),
    "pages of other origins are named one by one": "each allowed origin must be listed explicitly",
    "what is served here has no stages": "Coordinator has no feature gates",
    "members show each other --peer-cert-file": (
        "members authenticate to each other with --peer-cert-file"
    ),
    "members notice by --heartbeat-interval that a connection is dead": (
        "heartbeats (--heartbeat-interval) detect dead connections"
    ),
    "it means nothing here": "it does not apply to Coordinator",
    ": from ": ": must be from ",
    "as etcd does, this member serves everybody": "like etcd, this member accepts any client",
    "who reaches its addresses (--insecure-open)": "that can reach it",
    "does so only if told to": "requires --insecure-open for that",
}
"""A released fragment and its replacement, in the order in which they are applied."""


def reworded(text: str) -> str:
    """Return a released text in its current wording."""
    for old, new in REWORDED.items():
        text = text.replace(old, new)
    return current_wording(text)
