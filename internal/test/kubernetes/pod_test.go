//go:build linux

package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// restartDelay is the kubelet's first delay. The stand-in does not double it.
const restartDelay = 10 * time.Second

// worker takes one pod from its creation to its deletion.
type worker struct {
	kubelet *kubelet
	pod     pod // as it was first seen
	ip      netip.Addr
	dir     string

	deleted     chan struct{}
	gracePeriod time.Duration // set before deleted is closed

	container atomic.Pointer[container]
	wasReady  atomic.Bool

	// Only the goroutine of run uses these.
	spec     podSpec
	restarts int
}

func (w *worker) isDeleted() bool {
	select {
	case <-w.deleted:
		return true
	default:
		return false
	}
}

func (w *worker) run(ctx context.Context) (err error) {
	if w.spec, err = parseSpec(w.pod.Spec); err != nil {
		return err
	}
	claims, err := w.schedule(ctx)
	if claims == nil {
		return err
	}
	network := fmt.Sprintf("pod%x", w.ip.AsSlice())
	err = ip(ctx,
		"netns add "+network,
		"link add "+network+" up master "+bridge+" type veth peer name eth0 netns "+network,
		"-n "+network+" address add "+w.ip.String()+"/16 dev eth0",
		"-n "+network+" link set eth0 up",
		"-n "+network+" link set lo up")
	if err != nil {
		return err
	}
	if err := w.prepareContainer(ctx, network, claims); err != nil {
		return err
	}
	if err := w.keepRunning(ctx); err != nil {
		return err
	}
	if err := ip(ctx, "link delete "+network, "netns delete "+network); err != nil {
		return err
	}
	options := object{"gracePeriodSeconds": 0, "preconditions": object{"uid": w.pod.Metadata.UID}}
	return unlessGone(w.kubelet.api.call(ctx, http.MethodDelete, w.pod.path(), options, nil))
}

// schedule waits for the pod's claims, binds it to the machine, and returns the result of findClaims. That is nil if the pod is deleted
// first.
func (w *worker) schedule(ctx context.Context) (map[string]string, error) {
	for !w.isDeleted() && retry.Sleep(ctx, pollInterval) {
		claims, err := w.findClaims(ctx)
		if err != nil {
			return nil, err
		}
		if claims == nil {
			continue
		}
		binding := object{"metadata": object{"name": w.pod.Metadata.Name, "uid": w.pod.Metadata.UID}, "target": object{"name": nodeName}}
		if err := w.kubelet.api.call(ctx, http.MethodPost, w.pod.path()+"/binding", binding, nil); err != nil {
			return nil, unlessGone(err)
		}
		return claims, nil
	}
	return nil, nil
}

// unlessGone drops an error that says that the pod no longer exists, or that another one has its name.
func unlessGone(err error) error {
	if status := statusOf(err); status == http.StatusNotFound || status == http.StatusConflict {
		return nil
	}
	return err
}

// prepareContainer turns the spec into the description of a process, and writes the files that it mounts.
func (w *worker) prepareContainer(ctx context.Context, network string, claims map[string]string) error {
	spec, security := w.spec.Containers[0], w.spec.SecurityContext
	img, err := w.kubelet.image(spec.Image)
	if err != nil {
		return err
	}
	if security.RunAsUser == 0 {
		return errors.New("the stand-in for the kubelet needs runAsUser")
	}
	c := &container{
		Hostname: cmp.Or(w.spec.Hostname, w.pod.Metadata.Name), WorkDir: img.workDir, Network: network,
		Root: filepath.Join(w.dir, "root"), ReadOnlyRoot: spec.SecurityContext.ReadOnlyRootFilesystem,
		User: security.RunAsUser, Group: security.RunAsGroup,
		Mounts: []mount{{img.executable, img.entrypoint[0], true}, {os.DevNull, os.DevNull, false}},
	}
	if security.FSGroup != 0 {
		c.ExtraGroups = []int{security.FSGroup}
	}

	variables, err := spec.environment(w.pod.Metadata, w.ip.String())
	if err != nil {
		return err
	}
	c.Env = append(slices.Clone(img.env), "HOSTNAME="+c.Hostname)
	for name, value := range variables {
		c.Env = slices.DeleteFunc(c.Env, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
		c.Env = append(c.Env, name+"="+value)
	}
	if len(spec.Command) == 0 {
		c.Argv = slices.Clone(img.entrypoint)
	}
	for _, word := range slices.Concat(spec.Command, spec.Args) {
		c.Argv = append(c.Argv, expand(word, variables))
	}
	if len(spec.Command)+len(spec.Args) == 0 {
		c.Argv = append(c.Argv, img.cmd...)
	}

	if err := os.MkdirAll(c.Root, 0o755); err != nil {
		return err
	}
	for name, content := range w.resolverFiles(c.Hostname) {
		path := filepath.Join(w.dir, name)
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			return err
		}
		c.Mounts = append(c.Mounts, mount{path, "/etc/" + name, true})
	}
	for _, volume := range w.spec.Volumes {
		dir, err := w.prepareVolume(ctx, volume, claims)
		if err != nil {
			return err
		}
		for _, m := range spec.VolumeMounts {
			if m.Name == volume.Name {
				c.Mounts = append(c.Mounts, mount{dir, m.MountPath, m.ReadOnly || volume.PersistentVolumeClaim == nil})
			}
		}
	}
	slices.SortFunc(c.Mounts, func(a, b mount) int { return cmp.Compare(a.Target, b.Target) })
	w.container.Store(c)
	return nil
}

// resolverFiles returns the files in /etc with which the pod looks up names.
func (w *worker) resolverFiles(hostname string) map[string]string {
	domain := w.pod.Metadata.Namespace + ".svc.cluster.local"
	names := hostname
	if w.spec.Subdomain != "" {
		names = hostname + "." + w.spec.Subdomain + "." + domain + " " + hostname
	}
	return map[string]string{
		"hosts":       fmt.Sprintf("127.0.0.1 localhost\n%s %s\n", w.ip, names),
		"resolv.conf": fmt.Sprintf("search %s svc.cluster.local cluster.local\nnameserver %s\noptions ndots:5\n", domain, bridgeIP),
	}
}

// keepRunning follows the pod's restart policy until the pod is deleted.
func (w *worker) keepRunning(ctx context.Context) error {
	for !w.isDeleted() {
		state, err := w.runContainer(ctx)
		if err != nil || w.isDeleted() {
			return err
		}
		phase := "Running"
		var restart <-chan time.Time
		switch {
		case w.spec.RestartPolicy == "Always":
			w.restarts++
			restart = time.After(restartDelay)
		case state.Success():
			phase = "Succeeded"
		default:
			phase = "Failed"
		}
		if err := w.report(ctx, phase, false); err != nil {
			return err
		}
		select {
		case <-restart:
		case <-w.deleted:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// runContainer runs the container once, and stops it if the pod is deleted or a probe demands that.
func (w *worker) runContainer(ctx context.Context) (*os.ProcessState, error) {
	log, err := os.OpenFile(w.logPath(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := w.container.Load().command(ctx)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait() // ProcessState has the result
	}()
	if err := w.report(ctx, "Running", false); err != nil {
		return nil, err
	}
	probes, err := startProbes(ctx, w.spec.Containers[0], w.ip.String())
	if err != nil {
		return nil, err
	}
	for {
		select {
		case ready := <-probes.ready:
			if err := w.report(ctx, "Running", ready); err != nil {
				return nil, err
			}
		case failure := <-probes.dead:
			w.kubelet.t.Logf("restarting %s: %v", w.pod.Metadata.Name, failure)
			err := w.stop(cmd.Process, exited, seconds(w.spec.TerminationGracePeriodSeconds))
			return cmd.ProcessState, err
		case <-w.deleted:
			if w.kubelet.killsAtOnce.Load() {
				_ = cmd.Process.Kill() // it may have exited
				<-exited
				return cmd.ProcessState, nil
			}
			err := w.stop(cmd.Process, exited, w.gracePeriod)
			if err == nil && w.wasReady.Load() && !cmd.ProcessState.Success() {
				err = fmt.Errorf("the container did not stop cleanly: %v", cmd.ProcessState)
			}
			return cmd.ProcessState, err
		case <-exited:
			return cmd.ProcessState, ctx.Err()
		}
	}
}

// stop sleeps as preStop says, sends SIGTERM, and waits until the process has exited. A process that has to be killed is an error.
func (w *worker) stop(process *os.Process, exited <-chan struct{}, gracePeriod time.Duration) error {
	terminate := time.After(seconds(w.spec.Containers[0].Lifecycle.PreStop.Sleep.Seconds))
	kill := time.After(gracePeriod)
	for {
		select {
		case <-terminate:
			_ = process.Signal(syscall.SIGTERM) // it may have exited
		case <-kill:
			_ = process.Kill() // it may have exited
			<-exited
			return fmt.Errorf("the container was killed after its grace period of %v", gracePeriod)
		case <-exited:
			return nil
		}
	}
}

// report writes the pod's status, from which the controllers derive endpoints and the progress of a rollout.
func (w *worker) report(ctx context.Context, phase string, ready bool) error {
	status := "False"
	if ready {
		status = "True"
		w.wasReady.Store(true)
	}
	spec := w.spec.Containers[0]
	patch := object{
		"metadata": object{"uid": w.pod.Metadata.UID},
		"status": object{
			"phase": phase, "podIP": w.ip, "podIPs": []object{{"ip": w.ip}},
			"conditions":        []object{{"type": "Ready", "status": status, "lastTransitionTime": time.Now().Format(time.RFC3339)}},
			"containerStatuses": []object{{"name": spec.Name, "image": spec.Image, "ready": ready, "restartCount": w.restarts}},
		},
	}
	return unlessGone(w.kubelet.api.call(ctx, http.MethodPatch, w.pod.path()+"/status", patch, nil))
}

func (w *worker) logPath() string {
	return filepath.Join(w.kubelet.dir, "logs", w.pod.Metadata.Name+"@"+w.ip.String()+".log")
}
