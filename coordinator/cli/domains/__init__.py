"""Commands for services, locks, topics and the other domains."""
