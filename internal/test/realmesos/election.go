package realmesos

import (
	"context"
	"fmt"
	"strconv"
	"syscall"
)

// This file has the masters that ZooKeeper elects; see Options.ZooKeeper.

// layOutElection prepares three masters, two of which are a quorum for the registry.
func (m *Mesos) layOutElection(p *Programs, options Options) error {
	env := append([]string{"MESOS_ZK=" + options.ZooKeeper, "MESOS_QUORUM=2"}, options.Env...)
	for i := range 3 {
		master, err := m.newProcess(p, "master", "master-"+strconv.Itoa(i), env, AgentOptions{}, "")
		if err != nil {
			return err
		}
		m.masters = append(m.masters, master)
	}
	m.master = m.masters[0]
	return nil
}

// findLeader points m.master at the leader. It fails unless all masters that are neither killed nor paused respond, and
// exactly one of them claims to lead. Without Options.ZooKeeper, it does nothing.
func (m *Mesos) findLeader(ctx context.Context) error {
	if len(m.masters) == 0 {
		return nil
	}
	var leaders []*process
	for _, master := range m.masters {
		if !master.shouldRun || master.paused {
			continue
		}
		var metrics struct {
			Elected float64 `json:"master/elected"`
		}
		if err := m.get(ctx, "http://"+master.addr()+"/metrics/snapshot?timeout=300ms", &metrics); err != nil {
			return err
		}
		if metrics.Elected == 1 {
			leaders = append(leaders, master)
		}
	}
	if len(leaders) != 1 {
		return fmt.Errorf("%d masters claim to lead", len(leaders))
	}
	m.master = leaders[0]
	return nil
}

// AwaitLeader waits until a master that is neither killed nor paused leads, and all running agents are active. Meanwhile,
// it restarts the masters that exit by themselves. An election takes about 10 s, which is the timeout of a session.
func (m *Mesos) AwaitLeader(ctx context.Context) error { return m.waitActive(ctx) }

// PauseMaster suspends the master: its connections stay open, but it does not respond.
func (m *Mesos) PauseMaster() error {
	m.master.paused = true
	return m.master.Signal(syscall.SIGSTOP)
}

// RestoreMasters restarts the elected masters that were killed, resumes those that were paused, and calls AwaitLeader.
func (m *Mesos) RestoreMasters(ctx context.Context) error {
	for _, master := range m.masters {
		var err error
		switch {
		case master.paused:
			master.paused = false
			err = master.Signal(syscall.SIGCONT)
		case !master.shouldRun:
			err = master.start()
		}
		if err != nil {
			return err
		}
	}
	return m.AwaitLeader(ctx)
}
