"""Services: instances that live as long as their session.

An instance that the cluster probes has an index key next to its record. The leader finds these keys
(`probing`, the domain's ``leader_task``), probes each instance at its interval (`dialing`), and
proposes every change of status. `commands.apply_probed` accepts a change only for the record that
was probed.
"""
