# A pod that logs in with its service account, and prints its identity. Copy its variables, mounts
# and volumes into your own pods. The ConfigMap coordinator-ca holds the members' CA.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: orders
---
apiVersion: v1
kind: Pod
metadata:
  name: orders
spec:
  serviceAccountName: orders
  automountServiceAccountToken: false
  enableServiceLinks: false
  restartPolicy: Never
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    fsGroup: 10001
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: orders
      image: coordinator:0.16.0
      command: [coordctl, auth, whoami]
      env:
        - name: COORDINATOR_ENDPOINTS
          value: https://coordinator.default.svc:2379
        - name: COORDINATOR_TOKEN_FILE
          value: /var/run/secrets/coordinator/token
        - name: COORDINATOR_CACERT
          value: /var/run/secrets/coordinator/ca.crt
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
      volumeMounts:
        # Do not use `subPath`, which prevents token rotation.
        - name: coordinator
          mountPath: /var/run/secrets/coordinator
          readOnly: true
  volumes:
    - name: coordinator
      projected:
        sources:
          - serviceAccountToken:
              path: token
              audience: coordinator
              # The token of a deleted pod stays valid for up to this long.
              expirationSeconds: 600
          - configMap:
              name: coordinator-ca
