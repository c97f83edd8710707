# Gives each pod the host name ledger-N.ledger.NAMESPACE.svc, which is also its node id.
apiVersion: v1
kind: Service
metadata:
  name: ledger
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the pods must find each other before any of them is ready
  selector:
    app: ledger
  ports:
    - {name: raft, port: 7301}
    - {name: https, port: 8301}
---
# For clients. It leads only to pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: ledger-client
spec:
  selector:
    app: ledger
  ports:
    - {name: https, port: 8301}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ledger
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: ledger
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ledger
spec:
  serviceName: ledger
  podManagementPolicy: Parallel # OrderedReady would wait for the first pod, which cannot become ready alone
  minReadySeconds: 90 # the states are compared every minute, and a new pod that differs must halt a rollout
  selector:
    matchLabels:
      app: ledger
  template:
    metadata:
      labels:
        app: ledger
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 300 # a node that stops may write a snapshot, and copy its state for the next release
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: ledger
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ledger
          image: ledger
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: ledger.$(NAMESPACE).svc
            - name: GOMEMLIMIT # nine tenths of resources.limits.memory; change both together
              value: 460MiB
          args:
            - -node-id=$(POD).$(DOMAIN)
            - -data-dir=/var/lib/ledger/data
            - -backup-dir=/var/backups/ledger
            - -raft-addr=:7301
            - -raft-advertise=$(POD).$(DOMAIN):7301
            - -http-addr=:8301
            - -profile=wan
            # The first three pods found the cluster, and further ones join it. These two flags stay the same at any size.
            - -peers=ledger-0.$(DOMAIN)=ledger-0.$(DOMAIN):7301,ledger-1.$(DOMAIN)=ledger-1.$(DOMAIN):7301,ledger-2.$(DOMAIN)=ledger-2.$(DOMAIN):7301
            - -join=https://ledger-0.$(DOMAIN):8301,https://ledger-1.$(DOMAIN):8301,https://ledger-2.$(DOMAIN):8301,https://ledger-client.$(NAMESPACE).svc:8301
            - -tls-cert=/etc/ledger/tls/tls.crt
            - -tls-key=/etc/ledger/tls/tls.key
            - -tls-ca=/etc/ledger/tls/ca.crt
            - -token-file=/etc/ledger/tokens/operators
            - -client-token-file=/etc/ledger/tokens/clients
            - -metrics-token-file=/etc/ledger/tokens/metrics
          ports:
            - {name: raft, containerPort: 7301}
            - {name: https, containerPort: 8301}
          startupProbe: # the port opens once the snapshot is loaded, which may take up to an hour
            httpGet: {path: /cluster/healthz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /cluster/healthz, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 3
          lifecycle:
            preStop: # keep serving until ledger-client no longer sends requests here
              sleep: {seconds: 5}
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/ledger}
            - {name: backups, mountPath: /var/backups/ledger}
            - {name: tls, mountPath: /etc/ledger/tls, readOnly: true}
            - {name: tokens, mountPath: /etc/ledger/tokens, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: ledger-tls, defaultMode: 0440}
        - name: tokens
          secret: {secretName: ledger-tokens, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 5Gi}
    - metadata:
        name: backups
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 5Gi}
