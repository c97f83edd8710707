package realmesos

import (
	"fmt"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// process is a program of Mesos that can be killed and restarted with the same
// port and work directory.
type process struct {
	*devcluster.Process // its name is the role: master, standby, agent or local
	port                *netutil.Port

	shouldRun bool // started, and not ended by kill
	paused    bool // suspended by PauseAgent or PauseMaster
}

// start runs the process, which must not be running.
func (p *process) start() error {
	if p.Running() {
		return fmt.Errorf("realmesos: the %s is already running", p.Name)
	}
	err := p.Start()
	p.shouldRun = err == nil
	return err
}

// kill sends SIGKILL to the process, but not to the executors in its group, and waits until it has ended.
func (p *process) kill() {
	p.shouldRun, p.paused = false, false
	if p.Signal(syscall.SIGKILL) == nil {
		<-p.Exited()
	}
}

func (p *process) addr() string { return p.port.Addr() }
