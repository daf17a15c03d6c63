"""Integrations with other frameworks; each module needs its framework to be installed.

Most frameworks need no integration: a module-level `coordinator_sdk.sync.Client` works unchanged in
threads, tasks and forked workers.
"""
