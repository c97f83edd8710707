package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// fault is one kind of failure. do starts it, and returns a function that ends
// it, or nil. Faults overlap, so each reverts only its own changes.
type fault struct {
	name string
	// forgetful faults make a node lose data. Only one may happen at a time, so
	// that a majority with all data can recover.
	forgetful bool
	traces    bool // it attaches strace to the node
	do        func(c *campaign, ctx context.Context, victim int, dice *rand.Rand) (undo func() error, err error)
}

var faults = []fault{
	{name: "kill -9", do: (*campaign).kill9},
	{name: "kill -9 of two", do: (*campaign).killTwo},
	{name: "paused", do: (*campaign).pauseNode},
	{name: "cut off", do: (*campaign).cutOff},
	{name: "deaf", do: (*campaign).deaf},
	{name: "mute", do: (*campaign).mute},
	{name: "cannot talk to one other", do: (*campaign).fallOut},
	{name: "nobody can connect to it", do: (*campaign).closeIn},
	{name: "cannot connect to anybody", do: (*campaign).closeOut},
	{name: "slow disk", traces: true, do: (*campaign).slowDisk},
	{name: "full disk", traces: true, do: (*campaign).fullDisk},
	{name: "lost disk", forgetful: true, do: (*campaign).loseDisk},
	{name: "damaged disk", forgetful: true, do: (*campaign).damageDisk},
	{name: "wrong clock", do: (*campaign).jumpClock},
	{name: "replaced by a new node", forgetful: true, do: (*campaign).replace},
	{name: "rolling restart, beginning here", do: (*campaign).restartAll},
	{name: "leadership is handed over", do: (*campaign).transfer},
	{name: "cut off from Mesos", do: (*campaign).cutFromMesos},
	{name: "Mesos without a master", do: (*campaign).stopMaster},
	{name: "Mesos silent", do: (*campaign).silenceMesos},
	{name: "Mesos loses its streams and an agent", do: (*campaign).disconnectAgent},
	{name: "an earlier state restored", forgetful: true, do: (*campaign).restoreArchive},
}

func (c *campaign) kill9(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	c.hold(victim, syscall.SIGKILL)
	return func() error { c.release(victim); return nil }, nil
}

func (c *campaign) killTwo(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	other := c.others(victim)[0]
	c.hold(victim, syscall.SIGKILL)
	c.hold(other, syscall.SIGKILL)
	return func() error { c.release(victim); c.release(other); return nil }, nil
}

func (c *campaign) others(victim int) (list []int) {
	for _, m := range c.members() {
		if m != victim {
			list = append(list, m)
		}
	}
	return list
}

func (c *campaign) pauseNode(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	return func() error { return c.signal(victim, syscall.SIGCONT) }, c.signal(victim, syscall.SIGSTOP)
}

// signal signals a node, but ignores nodes that another fault has ended.
func (c *campaign) signal(i int, sig syscall.Signal) error {
	if err := c.cluster.Signal(i, sig, false); err != nil && c.cluster.Running(i) {
		return err
	}
	return nil
}

func (c *campaign) cutOff(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	return func() error { return c.net.Reconnect(victim) }, c.net.Cut(victim)
}

// way is the direction from one host to another.
type way struct{ from, to int }

func (c *campaign) lose(ways ...way) (func() error, error) {
	var errs []error
	for _, w := range ways {
		errs = append(errs, c.net.DropPackets(w.from, c.net.Addr(w.to)))
	}
	return func() error {
		for _, w := range ways {
			c.net.Deliver(w.from, c.net.Addr(w.to)) // fails if the end of another fault has already done it
		}
		return nil
	}, errors.Join(errs...)
}

func (c *campaign) deaf(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	var ways []way
	for _, o := range c.others(victim) {
		ways = append(ways, way{o, victim})
	}
	return c.lose(ways...)
}

func (c *campaign) mute(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	var ways []way
	for _, o := range c.others(victim) {
		ways = append(ways, way{victim, o})
	}
	return c.lose(ways...)
}

func (c *campaign) fallOut(_ context.Context, victim int, dice *rand.Rand) (func() error, error) {
	others := c.others(victim)
	other := others[dice.IntN(len(others))]
	return c.lose(way{victim, other}, way{other, victim})
}

func (c *campaign) closeIn(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	return c.net.Block(victim, fixture.Incoming)
}

func (c *campaign) closeOut(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	return c.net.Block(victim, fixture.Outgoing)
}

// inject makes system calls of a node fail or wait.
func (c *campaign) inject(ctx context.Context, victim int, calls, what string) (func() error, error) {
	c.mu.Lock() // nodes start while it is held
	pid := c.cluster.Info().Nodes[victim].PID
	c.mu.Unlock()
	cmd := exec.CommandContext(ctx, "strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace="+calls, "-e", "inject="+calls+":"+what, "-p", fmt.Sprint(pid))
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return func() error {
		_ = cmd.Process.Signal(os.Interrupt) // fails if the node has ended, and strace with it
		// Sometimes strace does not notice that the node was killed, which then cannot end.
		defer time.AfterFunc(time.Second, func() { _ = cmd.Process.Kill() }).Stop()
		_ = cmd.Wait()
		return nil
	}, nil
}

func (c *campaign) slowDisk(ctx context.Context, victim int, dice *rand.Rand) (func() error, error) {
	return c.inject(ctx, victim, "fdatasync,fsync", fmt.Sprintf("delay_enter=%dms", 20+dice.IntN(1000)))
}

func (c *campaign) fullDisk(ctx context.Context, victim int, _ *rand.Rand) (func() error, error) {
	return c.inject(ctx, victim, "pwrite64,fallocate", "error=ENOSPC")
}

func (c *campaign) loseDisk(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	c.hold(victim, syscall.SIGKILL)
	return func() error { c.release(victim); return nil }, c.wipe(victim)
}

// damageDisk flips one bit of a file.
func (c *campaign) damageDisk(_ context.Context, victim int, dice *rand.Rand) (func() error, error) {
	return nil, c.damage(victim, func(files []string) error {
		for _, k := range dice.Perm(len(files)) {
			content, err := os.ReadFile(files[k])
			if err != nil {
				return err
			}
			var used []int // most of a log file is empty
			for at, b := range content {
				if b != 0 {
					used = append(used, at)
				}
			}
			if len(used) == 0 {
				continue
			}
			at := used[dice.IntN(len(used))]
			content[at] ^= 1 << dice.IntN(8)
			c.note("%s: byte %d of %s changed", c.id(victim), at, files[k])
			return os.WriteFile(files[k], content, 0o600)
		}
		return nil
	})
}

// damage modifies the files of a node while it is down.
func (c *campaign) damage(victim int, change func(files []string) error) error {
	c.hold(victim, syscall.SIGKILL)
	defer c.release(victim)
	c.mu.Lock()
	c.machines[victim].damaged = true
	c.mu.Unlock()
	var files []string
	err := filepath.WalkDir(c.data(victim), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		return err
	}
	return change(files)
}

func (c *campaign) jumpClock(_ context.Context, victim int, dice *rand.Rand) (func() error, error) {
	return func() error { return c.setClock(victim, 0) }, c.setClock(victim, dice.IntN(7200)-3600)
}

func (c *campaign) setClock(victim, ahead int) error {
	c.note("%s: its clock is %d s ahead", c.id(victim), ahead)
	return os.WriteFile(c.clock(c.cluster.dir, victim), fmt.Append(nil, ahead), 0o600)
}

// replace replaces a node with a new one; in half of the cases, it is the
// leader.
func (c *campaign) replace(ctx context.Context, victim int, _ *rand.Rand) (func() error, error) {
	members := c.members()
	added := 0
	for slices.Contains(members, added) {
		added++
	}
	return func() error { return c.leave(ctx, victim) }, c.join(ctx, added)
}

func (c *campaign) restartAll(ctx context.Context, victim int, _ *rand.Rand) (func() error, error) {
	for _, m := range append([]int{victim}, c.others(victim)...) {
		c.hold(m, syscall.SIGTERM)
		c.release(m)
		for range 50 { // then the operator gives up
			if pause(ctx, 100*time.Millisecond); c.observer.get(ctx, c.cluster.Info().Nodes[m].WebUI+"/readyz", &struct{}{}) == nil {
				break
			}
		}
	}
	return nil, nil
}

func (c *campaign) transfer(ctx context.Context, victim int, _ *rand.Rand) (func() error, error) {
	out, err := c.operator(ctx, "ha-dispatcher cluster transfer "+c.id(victim))
	c.note("transfer to %s: %v %s", c.id(victim), err, out) // may be refused
	return nil, nil
}

func (c *campaign) cutFromMesos(_ context.Context, victim int, _ *rand.Rand) (func() error, error) {
	return func() error { return c.net.Deliver(victim, c.net.Second()) }, c.net.DropPackets(victim, c.net.Second())
}

func (c *campaign) stopMaster(ctx context.Context, _ int, _ *rand.Rand) (func() error, error) {
	c.mesos.StopMaster()
	return func() error { return c.mesos.FailoverMaster(ctx) }, nil
}

func (c *campaign) silenceMesos(context.Context, int, *rand.Rand) (func() error, error) {
	c.mesos.Silence(true)
	return func() error { c.mesos.Silence(false); return nil }, nil
}

func (c *campaign) disconnectAgent(_ context.Context, _ int, dice *rand.Rand) (func() error, error) {
	agents := c.mesos.Agents()
	id := agents[dice.IntN(len(agents))].ID
	c.mesos.CutStreams()
	return func() error { return c.mesos.ReturnAgent(id) }, c.mesos.DisconnectAgent(id)
}

// restoreArchive creates a backup and restores it later.
func (c *campaign) restoreArchive(ctx context.Context, _ int, _ *rand.Rand) (func() error, error) {
	r, err := c.saveArchive(ctx)
	return func() error { return c.restoreFromArchive(ctx, r) }, err
}

// beforeGoingBack notes what any state from now on has.
func (c *campaign) beforeGoingBack(ctx context.Context) (restore, error) {
	r := restore{over: make(map[string]bool)}
	for {
		listed, err := c.observer.drivers(ctx, c.cluster.up(), "linearizable")
		if err == nil {
			for id, d := range listed {
				r.over[id] = d.FinishedAt != nil
			}
			r.saved = c.history.now()
			return r, nil
		}
		if pause(ctx, 100*time.Millisecond); ctx.Err() != nil {
			return r, err
		}
	}
}

func (c *campaign) saveArchive(ctx context.Context) (restore, error) {
	r, err := c.beforeGoingBack(ctx)
	if err != nil {
		return r, err
	}
	return r, c.persist(ctx, "ha-dispatcher cluster snapshot save --with-files archive")
}

func (c *campaign) restoreFromArchive(ctx context.Context, r restore) error {
	err := c.persistently(ctx, "ha-dispatcher cluster snapshot restore archive --yes", func(began time.Duration, err error) {
		var exit *exec.ExitError
		if errors.As(err, &exit) && exit.ExitCode() == exitUnavailable {
			return // nothing was done
		}
		r.began, r.ended, r.known = began, c.history.now(), err == nil
		c.noteRestore(r)
	})
	if err != nil {
		return err
	}
	return c.resume(ctx)
}

// resume checks that going back in time has paused the cluster, and ends the pause.
func (c *campaign) resume(ctx context.Context) error {
	if err := c.persist(ctx, "ha-dispatcher cluster members --json | grep 'is paused after a restore'"); err != nil {
		return err
	}
	return c.persist(ctx, "ha-dispatcher cluster resume --yes")
}

func (c *campaign) noteRestore(r restore) {
	c.story.mu.Lock()
	defer c.story.mu.Unlock()
	c.restores = append(c.restores, r)
}
