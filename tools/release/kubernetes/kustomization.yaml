# kubectl apply -n NAMESPACE -k .; docs/kubernetes.md explains the steps before and after that.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ha-dispatcher.yaml
images:
  - name: ha-dispatcher
    newName: ha-dispatcher
    newTag: "0.10.0"
configMapGenerator:
  - name: ha-dispatcher
    files:
      - ha-dispatcher.conf
