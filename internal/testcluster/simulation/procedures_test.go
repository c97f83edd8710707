package simulation

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// restore takes the cluster back to a backup. What was acknowledged before it must remain. FinalCheck checks that a
// later stream is killed.
func (p *program) restore(inj sim.Injection) {
	p.startStream(inj.RNG)
	kept := p.ledger.acknowledged()
	var backup bytes.Buffer
	save := func() (meta raftstore.ArchiveMeta) {
		p.insist(inj.RNG, "a backup", func(ctx context.Context, c *client.Client) (err error) {
			backup.Reset()
			if err = c.SaveSnapshot(ctx, &backup); err == nil {
				meta, err = raftstore.DescribeArchive(bytes.NewReader(backup.Bytes()), "")
			}
			return err
		})
		return meta
	}
	before := save()
	dropped := p.startStream(inj.RNG)
	p.Sleep(inj.Duration)
	p.checkJobs(p.view(), false)

	p.ledger.nextEra()
	ctx, cancel := p.WithTimeout(5 * time.Minute)
	defer cancel()
	err := p.ask(ctx, p.LeadingHost(), func(ctx context.Context, c *client.Client) error { return c.RestoreSnapshot(ctx, &backup) })
	p.Logf("the restore has returned %v", err)
	p.AwaitHealthy()
	v := p.view()
	p.orphans = p.mesos.Frameworks()
	p.ledger.nextEra()

	for _, id := range kept {
		if _, found := v.Driver(id); !found {
			p.Failf("%s was acknowledged before the backup, but is lost", id)
		}
	}
	if _, found := v.Driver(dropped.id); found == (err == nil) && !errors.Is(err, client.ErrOutcomeUnknown) {
		p.Failf("the restore returned %v, but whether it took effect is %v", err, !found)
	}
	if after := save(); err == nil && after.RestoredAt <= before.Index {
		p.Failf("a backup from after the restore would overwrite one from before it: %+v and %+v", after, before)
	}
}

// upload checks that an acknowledged file survives a blackout, and the loss of the disk to which it was sent.
func (p *program) upload(inj sim.Injection) {
	contents := bytes.Repeat(fmt.Append(nil, inj.RNG.Uint64()), 500)
	hash := fmt.Sprintf("%x", sha256.Sum256(contents))
	err := p.OperatorCall(inj.Victim, "upload", time.Minute, func(ctx context.Context, process *sim.Process) error {
		return nodeOf(process).Uploads().Put(ctx, "", hash, int64(len(contents)), bytes.NewReader(contents))
	})
	if err != nil {
		return
	}
	restart := p.Stop(sim.PowerLoss, p.Hosts()...)
	p.Inject("new-disk", inj.Victim, 0)
	restart()
	p.WaitFor(5*time.Minute, "the uploaded file", func() error {
		return p.Call(inj.Victim, "download", time.Minute, func(ctx context.Context, process *sim.Process) error {
			r, _, err := nodeOf(process).Uploads().Open(ctx, hash)
			if err != nil {
				return err
			}
			defer r.Close()
			got, err := io.ReadAll(r)
			if err == nil && !bytes.Equal(got, contents) {
				p.Failf("%s serves other contents than were uploaded", inj.Victim)
			}
			return err
		})
	})
}

// unhealthy checks that no node calls another one healthy that has been out of order for a while.
func (p *program) unhealthy(inj sim.Injection) {
	const noticed = 10 * time.Second
	fault := sim.Pick(inj.RNG, "kill", "power", "freeze", "isolate", "deaf", "mute")
	var calls sync.WaitGroup
	defer calls.Wait()
	calls.Go(func() { p.Inject(fault, inj.Victim, noticed+3*time.Second) })
	p.Sleep(noticed)
	check := func(ctx context.Context, c *client.Client) error {
		cluster, err := c.Cluster(ctx)
		if err != nil || cluster.Problem != "" || cluster.Leader == "" {
			return err
		}
		if slices.ContainsFunc(cluster.Nodes, func(n api.ClusterNode) bool { return n.ID == inj.Victim.ID && n.Healthy }) {
			p.Failf("%s is reported as healthy despite the fault %q: %+v", inj.Victim, fault, cluster)
		}
		return nil
	}
	for _, h := range p.Hosts() {
		calls.Go(func() {
			ctx, cancel := p.WithTimeout(2 * time.Second)
			defer cancel()
			_ = p.ask(ctx, h, check) // a node that does not answer reports nothing wrong
		})
	}
}

// handover checks that a leader that cannot reach Mesos makes way for another.
func (p *program) handover(sim.Injection) {
	h := p.LeadingHost()
	p.mesos.CutStreams() // or it would wait for several heartbeats first
	defer p.cutFromMesos(h)()
	p.WaitFor(5*time.Minute, h.ID+" to hand over", func() error {
		if leader := p.Leader(); leader == nil || leader.Host == h {
			return errors.New("no other node leads")
		}
		return nil
	})
	p.Net.Reset(h.ID) // or its connections would stay stalled for as long again
}

// unanswered keeps a leader from learning that a submission was committed, for longer than a request may wait.
func (p *program) unanswered(inj sim.Injection) {
	h, j := p.LeadingHost(), p.newJob(inj.RNG)
	var user sync.WaitGroup
	defer user.Wait()
	user.Go(func() { _ = p.ask(context.Background(), h, p.submit(j, "")) }) // the ledger has the outcome
	p.AwaitEventOn(h, "write append", time.Second)
	p.Inject("deaf", h, 12*time.Second)
}

// forgetfulRecovery starts a stream while the node that will survive is cut off.
func (p *program) forgetfulRecovery(inj sim.Injection) {
	other, j := p.Others(inj.Victim)[0], p.ledger.add(&job{supervised: true})
	var user sync.WaitGroup
	defer user.Wait()
	user.Go(func() {
		p.Sleep(time.Second)
		_ = p.ask(context.Background(), other, p.submit(j, "")) // the ledger has the outcome
	})
	p.Inject("recovery", inj.Victim, 3*time.Second)
}
