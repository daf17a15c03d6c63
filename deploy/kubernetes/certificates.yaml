# Certificates issued by cert-manager. Without it, create the secrets coordinator-tls and coordinator-peer-tls yourself,
# each with tls.crt, tls.key and ca.crt. `default` is the namespace.
#
# Members trust every certificate signed by coordinator-peer-ca, so do not use that CA for anything else.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: coordinator-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordinator-ca
spec:
  secretName: coordinator-ca
  isCA: true
  commonName: coordinator-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
  issuerRef:
    name: coordinator-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: coordinator-ca
spec:
  ca:
    secretName: coordinator-ca
---
# The certificate that members present to clients.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordinator-tls
spec:
  secretName: coordinator-tls
  dnsNames:
    - coordinator.default.svc
    - "*.coordinator.default.svc"
    - localhost
  ipAddresses:
    - 127.0.0.1
    - ::1
  usages: [digital signature, server auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    name: coordinator-ca
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordinator-peer-ca
spec:
  secretName: coordinator-peer-ca
  isCA: true
  commonName: coordinator-peer-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
  issuerRef:
    name: coordinator-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: coordinator-peer-ca
spec:
  ca:
    secretName: coordinator-peer-ca
---
# The certificate that members present to each other, on both incoming and outgoing connections.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordinator-peer-tls
spec:
  secretName: coordinator-peer-tls
  dnsNames:
    - "*.coordinator.default.svc"
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    name: coordinator-peer-ca
