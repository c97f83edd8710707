package bench_test

import (
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/scale"
)

const driversFramework = scale.FrameworkID

// step is something that Mesos sees happen to a driver.
type step string

const (
	launched     step = "ACCEPT"
	started      step = "acknowledgment of TASK_RUNNING"
	ended        step = "TASK_FINISHED"
	acknowledged step = "acknowledgment of TASK_FINISHED"
	killed       step = "KILL"
)

type taskStep struct {
	task string
	step step
}

// simulation is a Mesos with simulated agents. It notes when events leave and calls arrive, and can hold the
// dispatcher's offers back until a whole round is ready, so that its own work is not part of a measurement.
type simulation struct {
	*localmesos.Mesos
	t      *testing.T
	agents int

	mu         sync.Mutex
	steps      map[taskStep]time.Time
	updates    map[string]step // what the acknowledgment of a UUID means
	quiet      map[string]bool // applications that have suppressed offers
	holding    bool
	held       map[string]string // the agents of offers
	unanswered map[string]bool   // offers
}

func simulate(t *testing.T, agents int) *simulation {
	opts := localmesos.Options{Simulated: true, Resources: scale.AgentResources, AllocationInterval: *length / 2}
	for i := range agents {
		opts.AgentOptions = append(opts.AgentOptions, localmesos.AgentOptions{Hostname: scale.AgentHost(i), Attributes: scale.AgentAttributes(i)})
	}
	s := &simulation{
		Mesos: localmesos.ForTest(t, opts), t: t, agents: agents,
		steps: map[taskStep]time.Time{}, updates: map[string]step{}, quiet: map[string]bool{}, held: map[string]string{}, unanswered: map[string]bool{},
	}
	s.SetFaults(localmesos.Faults{Call: s.call, Event: s.event})
	return s
}

func (s *simulation) event(framework string, e *scheduler.Event) localmesos.Action {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case framework != driversFramework:
	case e.Type == scheduler.Event_SUBSCRIBED && s.holding:
		s.t.Error("the dispatcher has subscribed again during the measurement")
	case e.Type == scheduler.Event_OFFERS && s.holding:
		for i := range e.Offers.Offers {
			o := &e.Offers.Offers[i]
			s.held[o.ID.Value] = o.AgentID.Value
		}
		return localmesos.Hold
	case e.Type == scheduler.Event_UPDATE && e.Update.Status.GetState() == mesos.TASK_RUNNING:
		s.updates[string(e.Update.Status.UUID)] = started
	case e.Type == scheduler.Event_UPDATE && e.Update.Status.GetState() == mesos.TASK_FINISHED:
		s.updates[string(e.Update.Status.UUID)] = acknowledged
		s.note(ended, e.Update.Status.TaskID.Value)
	}
	return localmesos.Pass
}

func (s *simulation) call(c *scheduler.Call) localmesos.Action {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch id := c.GetFrameworkID().GetValue(); {
	case c.Type == scheduler.Call_SUPPRESS && id != driversFramework:
		s.quiet[id] = true
	case c.Type == scheduler.Call_REVIVE:
		delete(s.quiet, id)
	case id != driversFramework:
	case c.Type == scheduler.Call_KILL:
		s.note(killed, c.Kill.TaskID.Value)
	case c.Type == scheduler.Call_ACKNOWLEDGE:
		s.note(s.updates[string(c.Acknowledge.UUID)], c.Acknowledge.TaskID.Value)
	case c.Type == scheduler.Call_DECLINE:
		s.answer(c.Decline.OfferIDs)
	case c.Type == scheduler.Call_ACCEPT:
		s.answer(c.Accept.OfferIDs)
		for _, op := range c.Accept.Operations {
			for _, task := range op.GetLaunch().GetTaskInfos() {
				s.note(launched, task.TaskID.Value)
			}
		}
	}
	return localmesos.Pass
}

func (s *simulation) answer(offers []mesos.OfferID) {
	for _, id := range offers {
		delete(s.unanswered, id.Value)
	}
}

func (s *simulation) note(what step, task string) {
	if key := (taskStep{task, what}); s.steps[key].IsZero() {
		s.steps[key] = time.Now()
	}
}

// when returns the time of a step, which is zero if it has not happened.
func (s *simulation) when(what step, task string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.steps[taskStep{task, what}]
}

// await waits for a step. Unlike until, it may be called from any goroutine.
func (s *simulation) await(what step, task string) (at time.Time, came bool) {
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if at := s.when(what, task); !at.IsZero() {
			return at, true
		}
	}
	s.t.Errorf("no %s for %s", what, task)
	return at, false
}

// executors returns the number of the applications' tasks.
func (s *simulation) executors() (n int) {
	for _, f := range s.Frameworks() {
		if f.ID != driversFramework {
			n += f.Tasks
		}
	}
	return n
}

// suppressed returns the number of applications that want no offers.
func (s *simulation) suppressed() (n int) {
	all := s.Frameworks()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range all {
		if f.Connected && s.quiet[f.ID] {
			n++
		}
	}
	return n
}

// holdOffers holds all further offers to the dispatcher back until sendOffers.
func (s *simulation) holdOffers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holding = true
}

// allOffered reports whether an offer of each agent is being held back.
func (s *simulation) allOffered() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) < s.agents {
		return false
	}
	agents := make(map[string]bool, s.agents)
	for _, agent := range s.held {
		agents[agent] = true
	}
	return len(agents) == s.agents
}

// sendOffers sends the offers that were held back, and returns when it did so.
func (s *simulation) sendOffers() time.Time {
	s.mu.Lock()
	for id := range s.held {
		s.unanswered[id] = true
	}
	clear(s.held)
	s.mu.Unlock()
	sent := time.Now()
	s.Release()
	return sent
}

func (s *simulation) allAnswered() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.unanswered) == 0
}

func open(ctx context.Context, address string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("%s: %s", address, resp.Status), resp.Body.Close())
	}
	return resp.Body, nil
}

func get(ctx context.Context, address string) (string, error) {
	body, err := open(ctx, address)
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(body)
	return string(text), err
}

var pollOfPage = regexp.MustCompile(`data-live="([^"]+)"`)

// browse keeps a page open until ctx ends or a request fails. Like a browser, it asks once a second whether the page is out
// of date, and then loads it again.
func browse(ctx context.Context, address string) error {
	for {
		page, err := get(ctx, address)
		if err != nil {
			return err
		}
		found := pollOfPage.FindStringSubmatch(page)
		if found == nil {
			return fmt.Errorf("%s is not live", address)
		}
		poll, err := url.Parse(address)
		if err == nil {
			poll, err = poll.Parse(html.UnescapeString(found[1]))
		}
		if err != nil {
			return err
		}
		for answer := ""; !strings.Contains(answer, `"changed":true`); {
			time.Sleep(time.Second)
			if answer, err = get(ctx, poll.String()); err != nil {
				return err
			}
		}
	}
}
