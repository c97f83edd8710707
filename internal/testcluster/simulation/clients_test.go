package simulation

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
)

const (
	scheduleName = "ticks"
	periodsName  = "periods" // a schedule that runs every time in order
	// The notebook borrows the cores that are guaranteed to the drivers' queue.
	notebook        = "notebook"
	guaranteedCores = 4
	executorCores   = 2
	allExecutors    = agents * coresPerAgent / executorCores
)

// request is a call of the REST API.
type request func(context.Context, *client.Client) error

// ask sends a request to one node, once.
func (p *program) ask(ctx context.Context, h *sim.Host, r request) error {
	c, err := client.New(client.Config{Servers: []string{h.ID}, Dialer: p.clients, RetryFor: -1})
	if err != nil {
		return err
	}
	defer c.Close()
	return r(ctx, c)
}

// insist repeats a request until a node accepts it.
func (p *program) insist(rng sim.RNG, what string, r request) {
	p.WaitFor(10*time.Minute, what, func() error {
		ctx, cancel := p.WithTimeout(5 * time.Second)
		defer cancel()
		err := p.ask(ctx, sim.Pick(rng, p.Hosts()...), r)
		if err != nil {
			p.Sleep(time.Second)
		}
		return err
	})
}

func submission(name, command string) api.CreateRequest {
	return api.CreateRequest{SparkProperties: map[string]string{
		"spark.app.name": name, "spark.mesos.dispatcher.command": command, "spark.driver.cores": "0.25", "spark.driver.memory": "32m",
	}}
}

// submit returns the request that submits a job. key may be empty.
func (p *program) submit(j *job, key string) request {
	return func(ctx context.Context, c *client.Client) error {
		r := submission(j.name, "job "+j.name)
		r.SparkProperties["spark.driver.supervise"] = strconv.FormatBool(j.supervised)
		if j.padding != "" {
			r.SparkProperties["spark.ballast"] = j.padding
		}
		answer, err := c.Submit(ctx, r, key)
		p.ledger.locked(func() {
			j.refused = err != nil && key == "" && !errors.Is(err, client.ErrOutcomeUnknown)
			if err != nil {
				return
			}
			if j.id != "" && j.id != answer.SubmissionID && p.ledger.unbrokenSince(j.era) {
				p.Failf("%s was acknowledged as both %s and %s", j.name, j.id, answer.SubmissionID)
			}
			j.id = answer.SubmissionID
		})
		return err
	}
}

// read returns the request that makes sure that a node knows an acknowledged job.
func (p *program) read(j *job) request {
	return func(ctx context.Context, c *client.Client) error {
		_, err := c.Get(ctx, j.id)
		if errors.Is(err, client.ErrNotFound) && p.ledger.unbrokenSince(j.era) {
			p.Failf("%s was acknowledged as %s, but a node denies it", j.name, j.id)
		}
		return err
	}
}

func (p *program) Probe(ctx context.Context, process *sim.Process) error {
	j := p.ledger.add(&job{takes: 100 * time.Millisecond, padding: p.Padding()})
	if err := p.ask(ctx, process.Host, p.submit(j, "")); err != nil {
		if strings.Contains(err.Error(), "Scheduler is not ready") && nodeOf(process).State().Framework().Master == "" {
			return nil // that is the right answer until the first subscription
		}
		return err
	}
	return p.ask(ctx, process.Host, p.read(j))
}

func (p *program) RunWorkload(ctx context.Context) {
	var users sync.WaitGroup
	defer users.Wait()
	rng := p.NewRNG("clients")
	p.setUp(rng)
	for range 2 {
		p.startStream(rng)
	}
	for retry.Sleep(ctx, rng.LogUniform(100*time.Millisecond, 4*time.Second)) {
		own := rng.Fork()
		use := sim.Pick(rng, p.submitOnce, p.submitOnce, p.submitWithKey, p.submitWithKey, p.submitAndKill, p.submitAndKill, p.resize)
		if rng.OneIn(8) {
			use = p.runTask
		}
		if rng.OneIn(15) {
			use = p.runApplication
		}
		users.Go(func() { use(own) })
		if p.ledger.era.Load() > 0 {
			operator := rng.Fork()
			users.Go(func() { p.review(ctx, operator) })
		}
	}
}

// setUp creates the guarantee, the webhook, the schedules and the notebook. It can be repeated.
func (p *program) setUp(rng sim.RNG) {
	p.insist(rng, "the guarantee and the schedule", func(ctx context.Context, c *client.Client) error {
		if _, err := c.SetQuota(ctx, api.QuotaChange{Queue: "default", GuaranteedCores: new(float64(guaranteedCores))}); err != nil {
			return err
		}
		if _, err := c.SetWebhook(ctx, "default", webhook); err != nil {
			return err
		}
		times := api.ScheduleTimes{Cron: "@every 4s", Keep: 1000, Overlap: schedule.OverlapAllow}
		_, err := c.SetSchedule(ctx, scheduleName, api.NewSchedule{ScheduleTimes: times, Submission: submission(scheduleName, "scheduled")}, "")
		if err != nil {
			return err
		}
		times = api.ScheduleTimes{Cron: "@every 12s", Keep: 1000, Overlap: schedule.OverlapQueueAll}
		_, err = c.SetSchedule(ctx, periodsName, api.NewSchedule{ScheduleTimes: times, Submission: submission(periodsName, "period")}, "")
		return err
	})
	p.scale(rng, notebook, 2)
}

// startStream submits a supervised job that never ends by itself.
func (p *program) startStream(rng sim.RNG) *job {
	j := p.ledger.add(&job{supervised: true})
	p.insist(rng, "a stream's submission", p.submit(j, j.name))
	return j
}

func (p *program) newJob(rng sim.RNG) *job {
	return p.ledger.add(&job{takes: rng.LogUniform(time.Millisecond, 8*time.Second), code: sim.Pick(rng, 0, 0, 1)})
}

func (p *program) submitOnce(rng sim.RNG) {
	j := p.newJob(rng)
	ctx, cancel := p.WithTimeout(sim.Pick(rng, 20*time.Second, rng.LogUniform(time.Millisecond, time.Second)))
	defer cancel()
	if p.ask(ctx, sim.Pick(rng, p.Hosts()...), p.submit(j, "")) == nil {
		_ = p.ask(ctx, sim.Pick(rng, p.Hosts()...), p.read(j)) // read checks the error
	}
}

func (p *program) submitWithKey(rng sim.RNG) {
	j := p.newJob(rng)
	for range 2 {
		p.insist(rng, "the submission of "+j.name, p.submit(j, j.name))
	}
}

func (p *program) submitAndKill(rng sim.RNG) {
	j := p.ledger.add(&job{supervised: rng.OneIn(2), killed: true})
	p.insist(rng, "the submission of "+j.name, p.submit(j, j.name))
	p.Sleep(rng.LogUniform(time.Millisecond, 8*time.Second))
	p.kill(rng, j.id)
}

func (p *program) kill(rng sim.RNG, id string) {
	p.insist(rng, "the kill of "+id, func(ctx context.Context, c *client.Client) error {
		_, err := c.Kill(ctx, id, "")
		if refusal, ok := errors.AsType[*client.APIError](err); ok && refusal.Status == http.StatusOK {
			return nil // it has ended; FinalCheck checks that
		}
		return err
	})
}

// scale registers an application unless it is known, and asks for executors.
func (p *program) scale(rng sim.RNG, id string, executors int) {
	app := api.Application{
		ID: id, Name: id, DriverURL: "spark://CoarseGrainedScheduler@" + clientHost + ":7000", SparkHome: "/opt/spark",
		FailoverTimeoutMs: (2 * time.Hour).Milliseconds(),
		Properties:        map[string]string{"spark.dynamicAllocation.enabled": "true", "spark.executor.cores": strconv.Itoa(executorCores)},
	}
	p.insist(rng, "the scaling of "+id, func(ctx context.Context, c *client.Client) error {
		if _, _, err := c.RegisterApp(ctx, app, "", 0); err != nil {
			return err
		}
		return c.SetAppTotals(ctx, id, api.AppTotals{Totals: []api.ProfileTotal{{Total: int64(executors)}}})
	})
}

// resize leaves the drivers some room. FinalCheck tests what happens without.
func (p *program) resize(rng sim.RNG) { p.scale(rng, notebook, rng.IntN(allExecutors-1)) }

func (p *program) runApplication(rng sim.RNG) {
	id := fmt.Sprint("app", rng.Uint32())
	p.scale(rng, id, 1+rng.IntN(2))
	p.Sleep(rng.LogUniform(time.Millisecond, 10*time.Second))
	p.stop(rng, id)
}

func (p *program) stop(rng sim.RNG, id string) {
	p.insist(rng, "the stop of "+id, func(ctx context.Context, c *client.Client) error {
		err := c.StopApp(ctx, id, "done")
		if errors.Is(err, client.ErrNotFound) && p.ledger.era.Load() > 0 {
			return nil
		}
		return err
	})
}
