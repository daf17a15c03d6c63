"""The four main features: services, locks, elections and topics."""
