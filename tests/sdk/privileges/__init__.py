"""Tests of the requests that the SDKs and the agent send without being asked."""
