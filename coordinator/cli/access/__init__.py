"""Commands for access control, certificates and the audit log."""
