"""The queueing and holding that locks, permits, leaderships and group memberships share."""
