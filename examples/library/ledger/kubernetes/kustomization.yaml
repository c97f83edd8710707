# kubectl apply -n NAMESPACE -k .; docs/kubernetes.md explains the steps before and after that.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ledger.yaml
images:
  - name: ledger
    newName: ledger
    newTag: "1"
# Before you lower this number, run "cluster remove" for each pod that will go away.
replicas:
  - name: ledger
    count: 3
