"""The queues behind locks, permits and leaderships, and their fencing. Pure."""
