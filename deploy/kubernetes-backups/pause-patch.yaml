# Keeps the pods and their volumes available for a restore, without running the members.
# Apply this patch with `kubectl patch --patch-file`, and revert it with `kubectl rollout undo`.
spec:
  template:
    spec:
      containers:
        - name: coordinator
          command: [sh, -c, "trap exit TERM; sleep infinity & wait"]
          args: null
          lifecycle: null
          startupProbe: null
          livenessProbe: null
          readinessProbe: null
          env:
            - name: MEMBER_PAUSED
              value: "true"
