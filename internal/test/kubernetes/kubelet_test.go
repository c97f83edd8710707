//go:build linux

package kubernetes

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const pollInterval = 250 * time.Millisecond

// kubelet stands in for the scheduler and the kubelet. It gives each pod of the API server to a worker.
type kubelet struct {
	t   *testing.T
	api apiClient
	dir string

	killsAtOnce atomic.Bool // a deleted pod's container gets no time to stop

	mu      sync.Mutex
	images  map[string]image
	workers map[string]*worker // by the pod's UID
	lastIP  netip.Addr
}

// startKubelet runs pods until the test ends.
func startKubelet(t *testing.T, api apiClient, dir string) *kubelet {
	syscall.Umask(0o022) // containers don't run as root, and must be able to read what the stand-in writes for them
	k := &kubelet{t: t, api: api, dir: dir, images: map[string]image{}, workers: map[string]*worker{}, lastIP: netip.MustParseAddr(bridgeIP)}
	ctx := t.Context()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for retry.Sleep(ctx, pollInterval) {
			var pods list[pod]
			if err := api.get(ctx, "/api/v1/pods", &pods); err != nil {
				k.fail("list the pods", err)
				return
			}
			for _, w := range k.update(pods.Items) {
				running.Go(func() { k.fail("run the pod "+w.pod.Metadata.Name, w.run(ctx)) })
			}
		}
	})
	return k
}

// fail fails the test if there is an error, unless the test has ended. what completes "could not".
func (k *kubelet) fail(what string, err error) {
	if err != nil && k.t.Context().Err() == nil {
		k.t.Errorf("the stand-in for the kubelet could not %s: %v", what, err)
	}
}

// update tells workers that their pods are deleted, and returns a worker for each new pod.
func (k *kubelet) update(pods []pod) (added []*worker) {
	k.mu.Lock()
	defer k.mu.Unlock()
	current := map[string]metadata{}
	for _, p := range pods {
		uid := p.Metadata.UID
		current[uid] = p.Metadata
		if k.workers[uid] == nil {
			k.lastIP = k.lastIP.Next()
			k.workers[uid] = &worker{kubelet: k, pod: p, ip: k.lastIP, dir: filepath.Join(k.dir, "pods", uid), deleted: make(chan struct{})}
			added = append(added, k.workers[uid])
		}
	}
	for uid, w := range k.workers {
		meta, exists := current[uid]
		if (!exists || meta.DeletionTimestamp != "") && !w.isDeleted() {
			w.gracePeriod = seconds(meta.DeletionGracePeriodSeconds)
			close(w.deleted)
		}
	}
	return added
}

func (k *kubelet) addImage(name string, i image) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.images[name] = i
}

func (k *kubelet) removeImage(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.images, name)
}

func (k *kubelet) image(name string) (image, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	i, ok := k.images[name]
	if !ok {
		return i, fmt.Errorf("there is no image %s", name)
	}
	return i, nil
}

// worker returns the worker of a pod for which the stand-in has reported a status.
func (k *kubelet) worker(p pod) *worker {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.workers[p.Metadata.UID]
}

// exec stands in for kubectl exec. It runs a command with the network, files and user of the pod's container.
func (k *kubelet) exec(ctx context.Context, p pod, argv ...string) (output string, err error) {
	c := *k.worker(p).container.Load()
	c.Argv = argv
	out, err := c.command(ctx).CombinedOutput()
	return string(out), err
}

// logs stands in for kubectl logs.
func (k *kubelet) logs(p pod) string { return string(assert.Must(os.ReadFile(k.worker(p).logPath()))) }
