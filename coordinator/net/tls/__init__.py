"""TLS for the client and peer ports: certificates, admission rules, and reloading at run time.

Each port has a `credentials.TlsCredentials`: its certificate and the authorities that it trusts.
Every second it checks whether the files have changed, and loads them if they are valid.
`coordinator.net.listener.Listener` uses the newest credentials for each connection, and answers
clients that do not speak TLS. After the handshake, `admission.rejection_reason` rejects what
OpenSSL lets pass: revoked certificates, client certificates on the peer port, and names that are
not allowed. `chains.VerifiedChains` supplies the authorities, which can be revoked too.
`names.certificate_names` reads the names in a certificate.
`connections.OpenConnections` tracks the admitted connections, to close them on revocation and to
report clients whose certificates expire soon.
"""
