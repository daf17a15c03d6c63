"""TLS for the client and peer ports: certificates, admission rules, and reloading at run time."""
