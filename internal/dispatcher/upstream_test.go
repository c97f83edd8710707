package dispatcher_test

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// The test cases of Spark's own dispatcher (MesosClusterSchedulerSuite in 3.x) by
// their original names. Those about the contents of a task are in package launch.

type props = map[string]string

// configured makes newStage read these properties.
func configured(t *testing.T, conf props) func(*dispatcher.Config) {
	return func(c *dispatcher.Config) {
		all := props{"spark.master": "mesos://localhost:5050", "spark.home": "/opt/spark"}
		maps.Copy(all, conf)
		var err error
		if c.Launch, err = launch.ParseDispatcherConf(sparkconf.New(all), ""); err != nil {
			t.Fatal(err)
		}
	}
}

func (s *stage) counts(queued, launched, retrying, finished int) {
	s.t.Helper()
	want := fsm.Counts{Waiting: queued, Active: launched, Retrying: retrying, Finished: finished}
	testutil.WaitUntil(s.t, fmt.Sprintf("%+v", want), func() bool { return s.state.Counts() == want })
}

func (s *stage) queue() (ids []string) {
	s.state.View().Waiting(func(d *fsm.Driver) bool {
		ids = append(ids, d.ID)
		return true
	})
	return ids
}

func TestDriversAreQueuedAsInSpark(t *testing.T) {
	t.Run("can queue drivers", staged(nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		offers(m, "o")
		s.want(m, "DECLINE") // from now on, Mesos withholds it
		first := s.submit(nil)
		s.want(m, "REVIVE")
		second := s.submit(nil)
		if diff := cmp.Diff([]string{first, second}, s.queue()); diff != "" {
			t.Errorf("queue (-want +got):\n%s", diff)
		}
	}))
	t.Run("can kill queued drivers", staged(nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		id := s.submit(nil)
		if r := s.kill(id); !r.Success {
			t.Errorf("killing the queued driver = %+v, want success", r)
		}
		s.counts(0, 0, 0, 1) // upstream keeps no record of it
	}))
	queues := props{
		"spark.mesos.dispatcher.queue.ROUTINE": "1", "spark.mesos.dispatcher.queue.URGENT": "2",
		"spark.mesos.dispatcher.queue.EXCEPTIONAL": "3", "spark.mesos.dispatcher.queue.LOWER": "-1",
	}
	const queue = "spark.mesos.dispatcher.queue"
	t.Run("get driver priority", staged(configured(t, queues), func(t *testing.T, s *stage, _ *fake.Mesos) {
		for _, c := range []struct {
			props props
			want  float64
		}{{nil, 0}, {props{queue: "default"}, 0}, {props{queue: "ROUTINE"}, 1}, {props{queue: "URGENT"}, 2}} {
			if d, _ := s.state.Driver(s.submit(c.props)); d.Priority != c.want {
				t.Errorf("priority with %v = %v, want %v", c.props, d.Priority, c.want)
			}
		}
		_, err := s.svc.Submit(t.Context(), launch.Submission{AppResource: "jar", MainClass: "Main", Properties: props{queue: "dummy"}}, dispatcher.Request{})
		var invalid *launch.InvalidError
		if !errors.As(err, &invalid) || invalid.Key != queue {
			t.Errorf("Submit to an undeclared queue = %v, want an InvalidError for %s", err, queue)
		}
	}))
	t.Run("can queue drivers with priority", staged(configured(t, queues), func(t *testing.T, s *stage, _ *fake.Mesos) {
		s0, s1 := s.submit(props{queue: "ROUTINE"}), s.submit(nil)
		s2, s3 := s.submit(props{queue: "EXCEPTIONAL"}), s.submit(props{queue: "URGENT"})
		if diff := cmp.Diff([]string{s2, s3, s0, s1}, s.queue()); diff != "" {
			t.Errorf("queue (-want +got):\n%s", diff)
		}
	}))
	t.Run("can queue drivers with negative priority", staged(configured(t, queues), func(t *testing.T, s *stage, _ *fake.Mesos) {
		s0, s1 := s.submit(props{queue: "LOWER"}), s.submit(nil)
		if diff := cmp.Diff([]string{s1, s0}, s.queue()); diff != "" {
			t.Errorf("queue (-want +got):\n%s", diff)
		}
	}))
}

func TestOffersAreUsedAsInSpark(t *testing.T) {
	t.Run("can handle multiple roles", staged(nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		r := func(name, role string, v float64) mesos.Resource {
			return mesosutil.NewScalarResource(name, v, role, nil)
		}
		s.submit(props{"spark.driver.memory": "1200m", "spark.driver.cores": "1.5", "spark.mesos.driver.memoryOverhead": "0"})
		m.Offer(offer("o1", "s1", r("cpus", "*", 1), r("mem", "*", 1000), r("cpus", "role2", 1), r("mem", "role2", 500)))
		c := s.want(m, "ACCEPT")
		if len(c.Tasks) != 1 || !cmp.Equal(c.Offers, []string{"o1"}) {
			t.Fatalf("launched %d tasks on the offers %q, want 1 on o1", len(c.Tasks), c.Offers)
		}
		// Upstream takes resources in the order of the offer. Here, those reserved for
		// a role go first.
		want := []mesos.Resource{r("cpus", "role2", 1), r("cpus", "*", 0.5), r("mem", "role2", 500), r("mem", "*", 700)}
		if diff := cmp.Diff(want, c.Tasks[0].Resources); diff != "" {
			t.Errorf("task resources (-want +got):\n%s", diff)
		}
	}))
	t.Run("supports spark.mesos.driver.constraints", staged(nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		text := func(name, v string) mesos.Attribute {
			return mesos.Attribute{Name: name, Type: mesos.TEXT, Text: &mesos.Value_Text{Value: v}}
		}
		three := func(round string) scheduler.EventOffers {
			o := []mesos.Offer{offer("o1"+round, "s1", scalars(1, 4000)...), offer("o2"+round, "s2", scalars(1, 4000)...), offer("o3"+round, "s3", scalars(1, 4000)...)}
			o[1].Attributes = []mesos.Attribute{text("c1", "a")}
			o[2].Attributes = []mesos.Attribute{text("c1", "a"), text("c2", "b")}
			return scheduler.EventOffers{Offers: o}
		}
		for i, c := range []struct{ constraints, agent string }{{"c1:x", ""}, {"c1:y;c2:z", ""}, {"", "s1"}, {"c1:a", "s2"}, {"c1:a;c2:b", "s3"}} {
			id := s.submit(props{"spark.mesos.driver.constraints": c.constraints})
			m.Stream <- three(fmt.Sprint("-", i))
			if c.agent == "" {
				if d := s.want(m, "DECLINE"); len(d.IDs) != 3 {
					t.Errorf("constraints %q: declined %q, want all 3 offers", c.constraints, d.IDs)
				}
			} else if a := s.want(m, "ACCEPT"); a.Agent != c.agent || a.IDs[0] != id {
				t.Errorf("constraints %q: launched %q on %s, want %s on %s", c.constraints, a.IDs, a.Agent, id, c.agent)
			}
		}
	}))
}

func TestDriversAreSupervisedAsInSpark(t *testing.T) {
	supervised := props{"spark.driver.supervise": "true"}
	t.Run("can kill supervised drivers", staged(nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, supervised)
		m.Update(id, "agent", mesos.TASK_RUNNING)
		s.counts(0, 1, 0, 0)
		if r := s.kill(id); !r.Success {
			t.Errorf("killing the supervised driver = %+v, want success", r)
		}
		m.Update(id, "agent", mesos.TASK_KILLED)
		s.counts(0, 0, 0, 1)
	}))
	t.Run("SPARK-27347: do not restart outdated supervised drivers", staged(nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, supervised)
		m.Update(id, "agent", mesos.TASK_RUNNING)
		s.in(id, fsm.DriverRunning)
		m.Update(id, "agent", mesos.TASK_LOST)
		s.counts(0, 0, 1, 0)
		time.Sleep(1500 * time.Millisecond)
		m.Offer(offer("o2", "s2", scalars(24, 24000)...))
		again := s.want(m, "ACCEPT")
		if again.IDs[0] != id+"-retry-1" || again.Agent != "s2" {
			t.Fatalf("launched %q on %s, want %s-retry-1 on s2", again.IDs, again.Agent, id)
		}
		m.Update(id, "agent", mesos.TASK_RUNNING, func(st *mesos.TaskStatus) { st.UUID = []byte("again") }) // the agent has returned
		if c := s.want(m, "KILL"); c.IDs[0] != id {
			t.Errorf("killed %q, want the first attempt %s", c.IDs, id)
		}
		m.Update(id, "agent", mesos.TASK_FAILED)
		m.Offer(offer("o3", "s1", scalars(24, 24000)...))
		s.want(m, "DECLINE") // nobody is waiting for it
		s.counts(0, 1, 0, 0)
		if d, _ := s.state.Driver(id); d.Current().TaskID != id+"-retry-1" {
			t.Errorf("current attempt = %s, want %s-retry-1", d.Current().TaskID, id)
		}
	}))
}
