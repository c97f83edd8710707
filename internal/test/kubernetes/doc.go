// Package kubernetes tests the manifests of the ledger and of the dispatcher. It has only tests, which need Linux and root.
//
// Each test runs in network, mount and PID namespaces of its own, which have no route to the outside and end with it. There it starts a
// real etcd, kube-apiserver, kube-controller-manager and CoreDNS, and works with kubectl as an operator would. etcd is built from its Go
// module. The other programs come from conda-forge: micromamba installs them in the cache of the fixtures.
//
// The real kubelet would change settings of the whole machine, so a stand-in replaces it, the scheduler and the provisioner of volumes.
// The stand-in follows each pod's spec as the API server returns it, and fails the test on a field that it does not know. A container is
// a process with its own address, namespaces and root directory, which holds only the executable and the volumes. Clients choose among
// the ready endpoints of a Service, as kube-proxy would do for them.
//
// These tests do not cover a container runtime, limits on resources, seccomp, the placement of pods on several machines, a storage
// driver, cert-manager, or changes to the Secret of a running pod.
package kubernetes
