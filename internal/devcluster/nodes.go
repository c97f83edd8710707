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
	os.Remove(c.ReadyFile(c.nodes[i].Name)) // so that WaitServing does not see the previous start's ready file
	if err := c.nodes[i].Start(); err != nil {
		return err
	}
	c.info.Nodes[i].PID = c.nodes[i].PID()
	return nil
}

// SetBinary sets the binary that node i runs the next time it starts.
func (c *Cluster) SetBinary(i int, binary string) {
	p := c.nodes[i]
	p.Args = slices.Clone(p.Args)
	// The binary is not the first argument if Options.Place has added a command prefix.
	p.Args[slices.Index(p.Args, "serve")-1] = binary
}

// SetMaster sets the --master that node i gets the next time it starts.
func (c *Cluster) SetMaster(i int, master string) {
	p := c.nodes[i]
	p.Args = slices.Clone(p.Args)
	p.Args[slices.Index(p.Args, "--master")+1] = master
}

// Kill sends SIGKILL to node i and waits for it to exit.
func (c *Cluster) Kill(i int) error { return c.Signal(i, syscall.SIGKILL, true) }

// Signal sends a signal to node i. With wait, it returns once the node has exited.
func (c *Cluster) Signal(i int, sig syscall.Signal, wait bool) error {
	if err := c.nodes[i].Signal(sig); err != nil {
		return err
	}
	if wait {
		<-c.nodes[i].Exited()
	}
	return nil
}

// WaitServing waits until node i has opened its ports.
func (c *Cluster) WaitServing(ctx context.Context, i int) error {
	return c.awaitReadyFile(ctx, c.nodes[i], new(struct{}))
}

// Running reports whether the process of node i is running.
func (c *Cluster) Running(i int) bool { return c.nodes[i].Running() }

// Ended returns the names of the processes that were started and have exited, including "mesos".
func (c *Cluster) Ended() (names []string) {
	for _, p := range append([]*Process{c.mesos}, c.nodes...) {
		if p != nil && p.PID() != 0 && !p.Running() {
			names = append(names, p.Name)
		}
	}
	return names
}

// Restart starts the nodes that have exited, with their data, and updates dev.json. It leaves alone the nodes that were
// never started.
func (c *Cluster) Restart() (started []NodeInfo, err error) {
	for i, n := range c.nodes {
		if n.PID() == 0 || n.Running() {
			continue
		}
		if err := c.StartNode(i); err != nil {
			return started, err
		}
		started = append(started, c.info.Nodes[i])
	}
	return started, c.writeInfo()
}
