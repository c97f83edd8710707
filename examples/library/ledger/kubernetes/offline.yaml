# Runs one command on the data of a stopped node. Change the image, the arguments and the claims; see docs/kubernetes.md.
apiVersion: v1
kind: Pod
metadata:
  name: ledger-offline
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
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
      image: ledger:1
      args: [cluster, state, -data-dir=/var/lib/ledger/data]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - {name: data, mountPath: /var/lib/ledger}
        - {name: backups, mountPath: /var/backups/ledger}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-ledger-0}
    - name: backups
      persistentVolumeClaim: {claimName: backups-ledger-0}
