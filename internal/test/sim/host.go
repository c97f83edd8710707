package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Host is a machine with a disk, and a supervisor that keeps its node running.
type Host struct {
	raftstore.Peer
	Disk *simdisk.Disk

	world   *World
	logFull atomic.Bool // appends fail, but votes, which need no new room, are saved
	// The rest is guarded by World.mu.
	founders []raftstore.Peer // its Config.Peers
	process  *Process         // the latest
	holds    int              // how many faults keep it down
	retired  bool
	leaving  bool // the operator has asked for its removal
	damaged  bool // it has had a bad sector since the cluster last settled
	// intact means that it has been a sound member, and that its disk has lost nothing since.
	intact  bool
	emptied time.Time // when it last lost its data

	mayStopWith error // see expectStop
}

// Process is one run of a host's node.
type Process struct {
	Node // zero until it has opened
	Host *Host
	Net  *simnet.Process
	Ctx  context.Context // ends when the process is killed, or told to stop

	cancel context.CancelFunc
	opened atomic.Bool
	dead   atomic.Bool   // it was killed, so whatever its goroutines still do has no effect
	gone   chan struct{} // closed when they have ended
}

func peerNumber(n int) raftstore.Peer {
	id := fmt.Sprint("n", n)
	return raftstore.Peer{ID: id, Addr: id + ":7000"}
}

func (w *World) addHost(founders []raftstore.Peer) *Host {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.added++
	h := &Host{Peer: peerNumber(w.added), world: w, founders: founders}
	var err error
	h.Disk, err = simdisk.New(filepath.Join(w.dir, h.ID), simdisk.Options{
		Seed: w.NewRNG(h.ID).Uint64(), SegmentSize: w.setup.SegmentSize,
		OnSync: func(path string) { w.Emit(h, "sync "+path) },
	})
	w.must(err)
	h.Disk.UpdateCondition(func(c *simdisk.Condition) { c.Latency = w.setup.SyncTime })
	w.hosts = append(w.hosts, h)
	w.running.Go(h.supervise)
	return h
}

func (h *Host) String() string { return h.ID }

// DataDir returns the node's data directory, which moves with each crash.
func (h *Host) DataDir() string { return filepath.Join(h.Disk.Dir(), "data") }

func (h *Host) locked(f func()) {
	h.world.mu.Lock()
	defer h.world.mu.Unlock()
	f()
}

// Process returns the running node, or nil.
func (h *Host) Process() (p *Process) {
	h.locked(func() { p = h.process })
	if p == nil || !p.opened.Load() || p.Stopping() {
		return nil
	}
	return p
}

// Leaving reports whether the operator has asked for the host's removal.
func (h *Host) Leaving() (leaving bool) {
	h.locked(func() { leaving = h.leaving })
	return leaving
}

// Intact reports whether the node has been a sound member, and has lost no data since.
func (h *Host) Intact() (intact bool) {
	h.locked(func() { intact = h.intact })
	return intact
}

// Stopping reports whether the node has been killed or stopped, or has stopped by itself.
func (p *Process) Stopping() bool { return p.Ctx.Err() != nil || p.Store.Err() != nil }

// restartDelay is how often the supervisor tries to start the node.
const restartDelay = 100 * time.Millisecond

func (h *Host) supervise() {
	for {
		p, retired := h.spawn()
		if retired {
			return
		}
		if p != nil {
			p.run()
		}
		time.Sleep(restartDelay)
	}
}

// spawn returns a new process, unless the host is kept down.
func (h *Host) spawn() (p *Process, retired bool) {
	h.world.mu.Lock()
	defer h.world.mu.Unlock()
	if h.holds > 0 {
		return nil, h.retired
	}
	p = &Process{Host: h, Net: h.world.Net.Start(h.ID), gone: make(chan struct{})}
	p.Ctx, p.cancel = context.WithCancel(context.Background())
	h.process = p
	return p, false
}

func (p *Process) run() {
	defer close(p.gone)
	h, w := p.Host, p.Host.world
	cfg := raftstore.Config{NodeID: h.ID, DataDir: h.DataDir(), AdvertiseAddr: h.Addr, Transport: p.Net, Logger: slog.New(nodeLog{p})}
	h.locked(func() { cfg.Peers = h.founders })
	cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
		w.Emit(h, "write "+op.Kind)
		if op.Kind == "append" && h.logFull.Load() {
			time.Sleep(w.setup.SyncTime)
			return syscall.ENOSPC
		}
		return write()
	}
	w.trace.add(h.ID, "starts")
	w.Emit(h, "starts")
	node, err := w.program.Start(p, cfg)
	if err == nil {
		p.Node = node
		p.opened.Store(true)
		err = p.serve()
	}
	if err != nil && p.Ctx.Err() == nil {
		w.trace.add(h.ID, "exits: "+err.Error())
		if !injected(err) && !h.expects(err) && !h.repairIfDamaged(err) {
			w.Failf("%s stopped for no good reason: %v", h, err)
		}
	}
	w.atOnce(func() { p.kill(false) })
}

// serve waits until the node has ended, and returns its own reason, if any.
func (p *Process) serve() error {
	select {
	case <-p.Ctx.Done():
	case <-p.Store.Failed():
	}
	if p.dead.Load() || p.Store.Err() != nil {
		p.Crash()
		return p.Store.Err()
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return p.Close(ctx)
}

// injected reports whether a simulated fault explains an error.
func injected(err error) bool {
	if _, damaged := errors.AsType[*raftstore.DamagedError](err); damaged {
		return false
	}
	// The goroutines of a dead process can hold its lock for a moment.
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, raftstore.ErrLocked)
}

// kill must be called within World.atOnce.
func (p *Process) kill(power bool) {
	h, wasDead := p.Host, p.dead.Swap(true)
	switch {
	case power:
		h.world.must(h.Disk.PowerOff())
		h.checkVote()
		p.Net.PowerOff()
	case !wasDead:
		h.world.must(h.Disk.Kill())
		p.Net.Kill()
	}
	p.cancel()
}

// StopMode is a way in which a process ends.
type StopMode int

// The endings.
const (
	Shutdown StopMode = iota
	Kill
	PowerLoss
)

// Stop ends the nodes of some hosts at the same instant, and keeps them down until restart is called.
func (w *World) Stop(how StopMode, hosts ...*Host) (restart func()) {
	var stopped []*Process
	for _, h := range hosts {
		h.locked(func() {
			h.holds++
			if h.process != nil {
				stopped = append(stopped, h.process)
			}
		})
	}
	for _, p := range stopped {
		if how == Shutdown {
			p.cancel()
		} else {
			w.atOnce(func() { p.kill(how == PowerLoss) })
		}
	}
	for _, p := range stopped {
		select {
		case <-p.gone:
		case <-time.After(2 * time.Minute):
			w.trace.abort(p.Host.ID + " does not stop")
		}
	}
	return func() {
		for _, h := range hosts {
			h.locked(func() { h.holds-- })
		}
	}
}

// retire stops a host for good.
func (h *Host) retire() {
	w := h.world
	w.Stop(Kill, h)
	h.locked(func() {
		h.retired = true
		w.hosts = slices.DeleteFunc(w.hosts, func(other *Host) bool { return other == h })
	})
	w.T.Cleanup(h.Disk.Close)
}
