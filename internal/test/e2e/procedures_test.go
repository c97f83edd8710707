package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

// procedure is one of the runbooks, for a healthy cluster of three nodes.
type procedure struct {
	name string
	// overlaps means that it must also work during a fault that loses no data.
	overlaps bool
	do       func(c *campaign, ctx context.Context) error
}

// upgrade needs a cluster that was founded with a hold, so it comes first.
var upgrade = procedure{name: "upgrade and roll back", do: (*campaign).upgradeAndRollBack}

var procedures = []procedure{
	{name: "restore", overlaps: true, do: func(c *campaign, ctx context.Context) error { return c.restoreTimes(ctx, 1) }},
	{name: "restore twice", overlaps: true, do: func(c *campaign, ctx context.Context) error { return c.restoreTimes(ctx, 2) }},
	{name: "recover", do: (*campaign).recoverFromQuorumLoss},
	{name: "move", do: (*campaign).move},
	{name: "replace every disk", overlaps: true, do: (*campaign).replaceEveryDisk},
	{name: "grow to five nodes and shrink", overlaps: true, do: (*campaign).growAndShrink},
}

func TestRealEverythingStoredSurvivesEveryProcedure(t *testing.T) {
	c := newCampaign(t, 0, setup{readme: true, held: true})
	c.storeEverything(t)
	for _, p := range append([]procedure{upgrade}, procedures...) {
		survived := t.Run(p.name, func(t *testing.T) {
			assert.NoError(t, c.upload(t.Context()))
			assert.NoError(t, p.do(c, t.Context()))
			c.heals(t)
			c.checkEverything(t)
			for _, row := range storedAfterTheUpgrade {
				if p.name == upgrade.name {
					row.create(c, t)
				}
				row.check(c, t)
			}
		})
		if !survived {
			return
		}
	}
	t.Run("retire and reinstate", c.goBackWhileRetired)
	c.endEverything(t)
}

// goBackWhileRetired checks the one stored field that cannot be set while the rest is at work.
func (c *campaign) goBackWhileRetired(t *testing.T) {
	_, err := c.api.Retire(t.Context(), true)
	assert.NoError(t, err)
	for _, p := range procedures {
		if slices.Contains([]string{"restore", "recover", "move"}, p.name) {
			assert.NoError(t, p.do(c, t.Context()))
			if !c.state(t).Framework().Retired {
				t.Errorf("%s has ended the retirement", p.name)
			}
		}
	}
	c.must(t, "cluster reinstate --yes")
	c.heals(t)
	c.checkEverything(t)
}

// forgottenFor is how long a cluster works on before a procedure goes back in time. Its schedules run meanwhile.
const forgottenFor = 3 * time.Second

// makeForgettableChanges lets the cluster do what it must not repeat once it has forgotten it.
func (c *campaign) makeForgettableChanges(ctx context.Context) {
	c.session.replaceAnExecutor(ctx)
	pause(ctx, forgottenFor)
}

func (c *campaign) restoreTimes(ctx context.Context, times int) error {
	r, err := c.saveArchive(ctx)
	for i := 0; i < times && err == nil; i++ {
		c.makeForgettableChanges(ctx)
		err = c.restoreFromArchive(ctx, r)
	}
	return err
}

func (c *campaign) recoverFromQuorumLoss(ctx context.Context) error {
	members := c.members()
	survivor := members[rand.New(rand.NewPCG(c.seed, 1)).IntN(len(members))]
	r, err := c.beforeGoingBack(ctx)
	if err == nil { // it has everything up to here
		_, err = c.observer.drivers(ctx, c.cluster.rest(survivor), "linearizable")
	}
	if err != nil {
		return err
	}
	c.hold(survivor, syscall.SIGKILL)
	c.makeForgettableChanges(ctx)
	r.began = c.history.now()
	lost := c.others(survivor)
	for _, m := range lost {
		c.hold(m, syscall.SIGKILL)
		err = errors.Join(err, c.wipe(m))
	}
	r.ended, r.known = c.history.now(), true
	c.noteRestore(r)
	nodes := c.cluster.Info().Nodes
	command := fmt.Sprintf("ha-dispatcher cluster recover --offline %s --peers %s=%s --yes",
		c.data(survivor), c.id(survivor), nodes[survivor].Raft)
	err = errors.Join(err, c.persist(ctx, command))
	for _, m := range members {
		c.release(m)
	}
	for _, m := range lost {
		err = errors.Join(err, c.persist(ctx, "ha-dispatcher cluster join "+c.id(m)+" "+nodes[m].Raft))
	}
	return err
}

// move restores a backup into a new cluster on the first three hosts.
func (c *campaign) move(ctx context.Context) error {
	r, err := c.saveArchive(ctx)
	if err != nil {
		return err
	}
	c.makeForgettableChanges(ctx)
	c.clientsBlocked.Lock() // as the runbook says
	defer c.clientsBlocked.Unlock()
	if err := c.awaitSparkDrivers(ctx); err != nil {
		return err
	}
	c.moves.Add(1)
	defer c.moves.Add(1)
	for i := range c.machines {
		c.hold(i, syscall.SIGKILL)
		err = errors.Join(err, c.wipe(i))
	}
	for i := range c.machines {
		c.setMember(i, i < 3)
		c.release(i)
	}
	return errors.Join(err, c.restoreFromArchive(ctx, r))
}

// awaitSparkDrivers waits until no driver is left that could register an application with a new cluster.
func (c *campaign) awaitSparkDrivers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		listed, err := c.observer.drivers(ctx, c.cluster.up(), "linearizable")
		starting := func(sub *submission) bool {
			d, found := listed[sub.id]
			return sub.app != "" && found && d.FinishedAt == nil
		}
		if err == nil && !slices.ContainsFunc(c.subs, starting) {
			return nil
		}
	}
	return errors.New("the Spark drivers do not end")
}

func (c *campaign) replaceEveryDisk(ctx context.Context) error {
	for _, m := range c.members() {
		c.hold(m, syscall.SIGKILL)
		err := c.wipe(m)
		c.release(m)
		if err := errors.Join(err, c.persist(ctx, "ha-dispatcher cluster health")); err != nil {
			return err
		}
	}
	return nil
}

// growAndShrink adds both spare hosts, and at once removes two of the earlier members.
func (c *campaign) growAndShrink(ctx context.Context) error {
	before := c.members()
	for i := range c.machines {
		if !slices.Contains(before, i) {
			if err := c.join(ctx, i); err != nil {
				return err
			}
		}
	}
	return errors.Join(c.leave(ctx, before[0]), c.leave(ctx, before[1]))
}

// upgradeAndRollBack takes a held cluster to the last release and back, and then finishes the upgrade.
func (c *campaign) upgradeAndRollBack(ctx context.Context) error {
	restartAll := func(program string) error {
		for _, m := range c.members() {
			c.hold(m, syscall.SIGTERM)
			c.use(m, program)
			c.release(m)
			if err := c.persist(ctx, "ha-dispatcher cluster health"); err != nil {
				return err
			}
		}
		return nil
	}
	if err := restartAll(c.lastRelease); err != nil {
		return err
	}
	if err := errors.Join(c.upload(ctx), restartAll(c.program)); err != nil {
		return err
	}
	return errors.Join(writeProperties(c.cluster.dir, false), restartAll(c.program))
}

// writeProperties writes the properties file of a campaign's nodes.
func writeProperties(dir string, held bool) error {
	text := fmt.Sprintf("%s true\n%s 1s\n%s 1s\nspark.mesos.dispatcher.queue.%s 1\n",
		sparkconf.AwaitMigration.Name, sparkconf.PreemptAfter.Name, sparkconf.PreemptGrace.Name, guaranteedQueue)
	if held {
		text += fmt.Sprintln(sparkconf.HoldCommandSet.Name, released.Last.CommandSet)
	}
	return os.WriteFile(propertiesIn(dir), []byte(text), 0o644)
}

func propertiesIn(dir string) string { return dir + "/nodes.properties" }
