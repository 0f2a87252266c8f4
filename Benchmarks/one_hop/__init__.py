"""Real memcached clients against clusters that learn how they hash."""
