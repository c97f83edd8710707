package realmesos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file waits until a Mesos that has been started or restarted is ready for use.

// waitActive waits until the master lists all agents as active, and each separate
// agent reports itself as registered. The latter is necessary because the master still lists an
// agent that has just been killed, under the id with which it will return.
func (m *Mesos) waitActive(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if len(m.masters) == 0 && !m.master.shouldRun {
		return errors.New("realmesos: the master was killed; restart it first")
	}
	for {
		err := m.checkActive(ctx)
		if err == nil {
			return nil
		}
		for _, proc := range m.processes() {
			if !proc.shouldRun || proc.Running() {
				continue
			}
			// An elected master exits when it loses its session, and relies on a supervisor to start it again.
			if !slices.Contains(m.masters, proc) || proc.start() != nil {
				return fmt.Errorf("realmesos: the %s exited (%s); its log ends:\n%s", proc.Name, proc.ExitStatus(), proc.LogTail())
			}
		}
		if !retry.Sleep(ctx, 20*time.Millisecond) {
			return fmt.Errorf("realmesos: waiting for agents: %w: %w; the master's log ends:\n%s",
				context.Cause(ctx), err, m.master.LogTail())
		}
	}
}

// checkActive returns nil if all agents that should be running are registered and active, and the standby master
// responds. Otherwise, the error says what is still missing.
func (m *Mesos) checkActive(ctx context.Context) error {
	if err := m.findLeader(ctx); err != nil {
		return err
	}
	// Agents inside the master's process are all expected. Separate ones are expected unless killed or paused.
	want := m.numAgents
	if len(m.agents) > 0 {
		want = 0
	}
	for _, agent := range m.agents {
		if !agent.shouldRun || agent.paused {
			continue
		}
		want++
		var metrics struct {
			Registered float64 `json:"slave/registered"`
		}
		// Without its timeout, this call can hang if the agent is just
		// starting. Others can too, though rarely, so the client has a timeout
		// as well.
		if err := m.get(ctx, "http://"+agent.addr()+"/metrics/snapshot?timeout=300ms", &metrics); err != nil {
			return err
		}
		if metrics.Registered != 1 {
			return fmt.Errorf("the agent at %s is not registered", agent.addr())
		}
	}
	if m.standby != nil {
		var version struct{ Version string }
		if err := m.get(ctx, m.StandbyURL()+"/version", &version); err != nil {
			return err
		}
	}
	var state struct {
		Slaves []struct{ Active bool }
	}
	if err := m.get(ctx, m.URL()+"/slaves", &state); err != nil {
		return err
	}
	active := 0
	for _, agent := range state.Slaves {
		if agent.Active {
			active++
		}
	}
	if active < want {
		return fmt.Errorf("%d of %d agents are active", active, want)
	}
	return nil
}

// get decodes a JSON response into out.
func (m *Mesos) get(ctx context.Context, url string, out any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	request.URL.User = m.reader
	response, err := m.client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(out)
}
