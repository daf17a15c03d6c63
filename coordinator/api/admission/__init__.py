"""Admission control: limits on the resources that each client, user and address may use."""
