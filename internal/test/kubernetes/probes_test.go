//go:build linux

package kubernetes

import (
	"context"
	"crypto/tls"
	"fmt"
	"iter"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// probeClient is like the kubelet's: it does not verify certificates, and makes a new connection each time.
var probeClient = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}

// prober runs the probes of one container.
type prober struct {
	urls  map[*probeSpec]string
	ready chan bool  // each change of the container's readiness
	dead  chan error // the failure of the startup or liveness probe
}

// startProbes probes a container until ctx ends. The other probes wait until the startup probe has succeeded.
func startProbes(ctx context.Context, spec containerSpec, podIP string) (*prober, error) {
	p := &prober{urls: map[*probeSpec]string{}, ready: make(chan bool), dead: make(chan error, 1)}
	for _, probe := range []*probeSpec{spec.StartupProbe, spec.LivenessProbe, spec.ReadinessProbe} {
		if probe == nil {
			continue
		}
		url, err := spec.probeURL(probe, podIP)
		if err != nil {
			return nil, err
		}
		p.urls[probe] = url
	}
	go func() {
		for err := range p.verdicts(ctx, spec.StartupProbe) {
			if err != nil {
				p.dead <- fmt.Errorf("startup probe: %w", err)
				return
			}
			break
		}
		go p.watchReadiness(ctx, spec.ReadinessProbe)
		for err := range p.verdicts(ctx, spec.LivenessProbe) {
			if err != nil {
				p.dead <- fmt.Errorf("liveness probe: %w", err)
				return
			}
		}
	}()
	return p, nil
}

func (p *prober) watchReadiness(ctx context.Context, probe *probeSpec) {
	ready := false
	for err := range p.verdicts(ctx, probe) {
		if ready == (err == nil) {
			continue
		}
		ready = !ready
		select {
		case p.ready <- ready:
		case <-ctx.Done():
		}
	}
}

// verdicts yields the result of each attempt with which a run of successes or of failures has reached its threshold. A probe that the
// container lacks succeeds once.
func (p *prober) verdicts(ctx context.Context, probe *probeSpec) iter.Seq[error] {
	return func(yield func(error) bool) {
		if probe == nil {
			yield(nil)
			return
		}
		var successes, failures int
		for pause := probe.InitialDelaySeconds; retry.Sleep(ctx, seconds(pause)); pause = probe.PeriodSeconds {
			attempt, cancel := context.WithTimeout(ctx, seconds(probe.TimeoutSeconds))
			_, err := send(attempt, probeClient, http.MethodGet, p.urls[probe], nil, nil)
			cancel()
			if err == nil {
				successes, failures = successes+1, 0
			} else {
				successes, failures = 0, failures+1
			}
			if (successes >= probe.SuccessThreshold || failures >= probe.FailureThreshold) && !yield(err) {
				return
			}
		}
	}
}
