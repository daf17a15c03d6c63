# Lets the members accept the tokens of this Kubernetes cluster's service accounts.
# The steps are in docs/operating/security.md#kubernetes-service-accounts.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: coordinator
  labels:
    app.kubernetes.io/name: coordinator
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: coordinator-issuers
  labels:
    app.kubernetes.io/name: coordinator
data:
  issuers.toml: |
    [kubernetes]
    # Use the `issuer` field from: kubectl get --raw /.well-known/openid-configuration
    issuer = "https://kubernetes.default.svc.cluster.local"
    audience = "coordinator"
    jwks-url = "https://kubernetes.default.svc/openid/v1/jwks"
    token-file = "/etc/coordinator/kubernetes/token"
    ca-file = "/etc/coordinator/kubernetes/ca.crt"
