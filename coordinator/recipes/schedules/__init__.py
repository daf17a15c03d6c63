"""Schedules: one run for each planned time in the whole fleet.

A schedule is a lock that the cluster itself holds between runs. The next planned time is stored in
the schedule's record, and in an index key that sorts all schedules by that time.

Several times a second, the leader reads the first of these keys (`due_runs`, the domain's
``leader_task``) and proposes each run that is due, together with the following planned time.
`commands.apply_due` accepts the proposal only for the time in the record, so a repeated proposal
starts no second run. The same entry grants the lock to the worker that has waited longest. That
worker confirms the start; if it does not, the grant moves on to the next one, and no try is used.
"""
