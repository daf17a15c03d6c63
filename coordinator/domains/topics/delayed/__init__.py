"""Messages that are published later.

A delayed message has an index key that sorts it by its time. The leader polls the first of these
keys (`due_messages`) and proposes only the time; `commands.apply_publish_delayed` then publishes
the messages that are due.
"""
