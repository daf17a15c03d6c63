# Three replicas without volumes, on an existing PostgreSQL server. Clients reach them at
#   https://coordinator.default.svc:2379, where `default` is the namespace.
# The secret coordinator-postgres must have the keys `url` and `password`. If your provider has its
# own CA, add the key `ca.pem`, and put sslrootcert=/etc/coordinator/postgres/ca.pem in the URL.
apiVersion: v1
kind: Service
metadata:
  name: coordinator
  labels:
    app.kubernetes.io/name: coordinator
spec:
  selector:
    app.kubernetes.io/name: coordinator
  ports:
    - name: client
      port: 2379
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: coordinator
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: coordinator
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: coordinator
  labels:
    app.kubernetes.io/name: coordinator
spec:
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: coordinator
  # A Deployment does not wait for a stopping pod. This lets its clients move before the next stops.
  minReadySeconds: 60
  strategy:
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: coordinator
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: coordinator
      containers:
        - name: coordinator
          # Set this to the image in your registry.
          image: coordinator:0.16.0
          args:
            - serve
            - --name=$(POD_NAME)
            - --engine=postgres
            - --postgres-password-file=/etc/coordinator/postgres/password
            - --listen-client-urls=https://[::]:2379
            - --advertise-client-urls=https://coordinator.$(POD_NAMESPACE).svc:2379
            - --cert-file=/etc/coordinator/tls/tls.crt
            - --key-file=/etc/coordinator/tls/tls.key
            # Until you run `coordctl auth init`, the replicas accept no clients.
            - --require-auth
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: COORDINATOR_POSTGRES_URL
              valueFrom:
                secretKeyRef:
                  name: coordinator-postgres
                  key: url
            # These variables configure coordctl inside the pod.
            - name: COORDINATOR_ENDPOINTS
              value: https://localhost:2379
            - name: COORDINATOR_CACERT
              value: /etc/coordinator/tls/ca.crt
          ports:
            - name: client
              containerPort: 2379
          startupProbe:
            httpGet: &livez
              path: /livez
              port: client
              scheme: HTTPS
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: *livez
            timeoutSeconds: 5
            failureThreshold: 6
          # If PostgreSQL is unreachable, all replicas fail the `leader` check. They still serve
          # serializable reads, so that check must not take them out of the Service.
          readinessProbe:
            httpGet:
              path: /readyz?exclude=leader
              port: client
              scheme: HTTPS
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              # Set no CPU limit below one core: a member needs bursts to recover from an outage.
              cpu: 250m
              # This fits the engine's default quota of 256 MiB; see docs/operating/sizing.md.
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: copy
              mountPath: /var/lib/coordinator
            - name: tls
              mountPath: /etc/coordinator/tls
              readOnly: true
            - name: postgres
              mountPath: /etc/coordinator/postgres
              readOnly: true
      volumes:
        # This directory caches the state. A replica reloads it from PostgreSQL if it is missing.
        - name: copy
          emptyDir: {}
        - name: tls
          secret:
            secretName: coordinator-tls
            defaultMode: 0440
        - name: postgres
          secret:
            secretName: coordinator-postgres
            defaultMode: 0440
