# Apply this patch to the members' StatefulSet or Deployment with `kubectl patch --patch-file`.
spec:
  template:
    spec:
      serviceAccountName: coordinator
      containers:
        - name: coordinator
          env:
            - name: COORDINATOR_OIDC_ISSUERS_FILE
              value: /etc/coordinator/kubernetes/issuers.toml
          volumeMounts:
            - name: kubernetes
              mountPath: /etc/coordinator/kubernetes
              readOnly: true
      volumes:
        - name: kubernetes
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: coordinator-issuers
              # The API server serves its public keys only to authenticated clients.
              - serviceAccountToken:
                  path: token
                  expirationSeconds: 3600
              - configMap:
                  name: kube-root-ca.crt
