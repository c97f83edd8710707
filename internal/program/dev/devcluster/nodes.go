package devcluster

import (
	"context"
	"os"
	"slices"
	"syscall"
)

// This file has the methods that control the processes of the nodes in a running cluster.

// StartNode starts node i, or restarts it with its data. It does not wait for the node; see WaitServing.
func (c *Cluster) StartNode(i int) error {
	os.Remove(c.readyFile(c.nodes[i].name)) // so that WaitServing does not see the previous start's ready file
	if err := c.nodes[i].start(); err != nil {
		return err
	}
	c.info.Nodes[i].PID = c.nodes[i].pid()
	return nil
}

// SetBinary sets the binary that node i runs the next time it starts.
func (c *Cluster) SetBinary(i int, binary string) {
	p := c.nodes[i]
	p.args = slices.Clone(p.args)
	// The binary is not the first argument if Options.Place has added a command prefix.
	p.args[slices.Index(p.args, "serve")-1] = binary
}

// SetMaster sets the --master that node i gets the next time it starts.
func (c *Cluster) SetMaster(i int, master string) {
	p := c.nodes[i]
	p.args = slices.Clone(p.args)
	p.args[slices.Index(p.args, "--master")+1] = master
}

// Kill sends SIGKILL to node i and waits for it to exit.
func (c *Cluster) Kill(i int) error { return c.Signal(i, syscall.SIGKILL, true) }

// Signal sends a signal to node i. With wait, it returns once the node has exited.
func (c *Cluster) Signal(i int, sig syscall.Signal, wait bool) error {
	if err := c.nodes[i].signal(sig); err != nil {
		return err
	}
	if wait {
		<-c.nodes[i].exited()
	}
	return nil
}

// WaitServing waits until node i has opened its ports.
func (c *Cluster) WaitServing(ctx context.Context, i int) error {
	return c.awaitReadyFile(ctx, c.nodes[i], c.readyFile(c.nodes[i].name), new(struct{}))
}

// PprofURL waits until node i serves, and returns the URL of its profiles. Options.NodeArgs must include --pprof.
func (c *Cluster) PprofURL(ctx context.Context, i int) (string, error) {
	var ready struct{ Pprof string }
	err := c.awaitReadyFile(ctx, c.nodes[i], c.readyFile(c.nodes[i].name), &ready)
	return ready.Pprof, err
}

// Running reports whether the process of node i is running.
func (c *Cluster) Running(i int) bool { return c.nodes[i].running() }

// Ended returns the names of the processes that were started and have exited, including "mesos".
func (c *Cluster) Ended() (names []string) {
	for _, p := range append([]*process{c.mesos}, c.nodes...) {
		if p != nil && p.pid() != 0 && !p.running() {
			names = append(names, p.name)
		}
	}
	return names
}

// Restart starts the nodes that have exited, with their data, and updates dev.json. It leaves alone the nodes that were
// never started.
func (c *Cluster) Restart() (started []NodeInfo, err error) {
	for i, n := range c.nodes {
		if n.pid() == 0 || n.running() {
			continue
		}
		if err := c.StartNode(i); err != nil {
			return started, err
		}
		started = append(started, c.info.Nodes[i])
	}
	return started, c.writeInfo()
}
