// Package scale creates the replicated state of a large installation in seconds, by applying
// the commands that would have produced it. A cluster can restore it. Tests and benchmarks use
// it, together with the simulated tasks of internal/localmesos.
package scale

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os/user"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Drivers is the number of drivers in a state, and of the things that come with them. Each
// driver was submitted with 8 properties, besides those of its shape.
type Drivers struct {
	Finished, Queued int
	// Shapes is the number of different requirements among the queued drivers, which cycle through
	// them; see [Shape]. With 0, they have no constraints, like all other drivers.
	Shapes int
	// Schedules run once a day, at times that are spread evenly over it.
	Schedules int
	// Applications are hosted and coarse-grained. Each wants [Executors] executors, and has none yet.
	Applications int
	// FailoverTimeout is how long applications last without heartbeats. Default: a day.
	FailoverTimeout time.Duration
}

// Cores and MemMiB are the resources that each driver without a shape needs, including overhead.
const (
	Cores  = 1
	MemMiB = 1024 + 384
)

// FrameworkID is the ID of the dispatcher's framework in the generated state.
const FrameworkID = "scale-0000"

// startMs is the time at which the generated history begins, in Unix milliseconds. Each command advances the clock by
// 10 ms.
const startMs = 1_790_000_000_000

// State returns a state in which the finished drivers were submitted before the
// queued ones. It is fully deterministic: even the UUIDs of statuses come from a
// fixed seed.
func State(d Drivers) (*fsm.State, error) {
	b := &builder{state: fsm.New(), nowMs: startMs, random: rand.New(rand.NewPCG(1, 2))}
	policy := fsm.DefaultPolicy()
	policy.MaxDrivers, policy.RetainedDrivers = 10_000_000, 10_000_000
	b.apply(fsmpb.NumberSetPolicy, policy)
	b.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{
		Event: fsm.FrameworkSubscribe, FrameworkId: FrameworkID, Master: "http://127.0.0.1:5050",
	})
	plain := b.submission(nil)
	for i := range d.Finished {
		b.finish(b.apply(fsmpb.NumberSubmitDriver, plain).DriverId, i)
	}
	shapes := []*fsmpb.SubmitDriver{plain}
	if d.Shapes > 0 {
		shapes = nil
		for i := range d.Shapes {
			shapes = append(shapes, b.submission(Shape(i)))
		}
	}
	for i := range d.Queued {
		b.apply(fsmpb.NumberSubmitDriver, shapes[i%len(shapes)])
	}
	for i := range d.Schedules {
		b.addSchedule(i, i*24*60/d.Schedules, plain)
	}
	for i := range d.Applications {
		b.addApplication(i, cmp.Or(d.FailoverTimeout, 24*time.Hour))
	}
	return b.state, b.err
}

// submission returns a submission as large as spark-submit's, in the form that a
// node stores.
func (b *builder) submission(shape map[string]string) *fsmpb.SubmitDriver {
	sub, err := submission(shape)
	b.err = cmp.Or(b.err, err)
	return sub
}

// submission builds the command for builder.submission. shape holds further Spark properties, and may be nil.
func submission(shape map[string]string) (*fsmpb.SubmitDriver, error) {
	props := map[string]string{
		"spark.app.name": "nightly-report", "spark.jars": "file:///srv/jobs/reports-assembly-1.4.2.jar",
		"spark.master": "mesos://dispatcher.example.org:7077", "spark.submit.deployMode": "cluster",
	}
	for i := len(props); i < 8; i++ {
		props[fmt.Sprintf("spark.example.key%03d", i)] = fmt.Sprintf("a-value-%04d", i)
	}
	maps.Copy(props, shape)
	conf, err := launch.ParseDispatcherConf(sparkconf.New(map[string]string{"spark.master": "mesos://127.0.0.1:5050"}), "/opt/spark")
	if err != nil {
		return nil, err
	}
	desc, _, err := launch.Describe(conf, launch.Submission{
		AppResource: "file:///srv/jobs/reports-assembly-1.4.2.jar", MainClass: "org.example.reports.Nightly",
		Args: []string{"--day", "2026-11-22"}, Properties: props,
		Environment: map[string]string{"SPARK_ENV_LOADED": "1"}, ClientSparkVersion: "3.5.1",
	})
	if err != nil {
		return nil, err
	}
	spec, err := dispatcher.EncodeSpec(desc)
	if err != nil {
		return nil, err
	}
	return &fsmpb.SubmitDriver{
		IdPrefix: "driver-20260921145320-", Name: desc.Name, MainClass: desc.MainClass, Queue: desc.Queue,
		Cores: desc.Cores, MemMib: desc.MemoryMiB + desc.OverheadMiB, Spec: spec, User: "reports",
	}, nil
}

// builder applies commands to a state, with a simulated clock and log index. It keeps the first error, so that its
// callers need not check each step.
type builder struct {
	state  *fsm.State
	random *rand.Rand
	nowMs  int64 // in Unix milliseconds
	index  uint64
	err    error // the first error
}

// apply applies a command that is expected to succeed. If the command fails, apply records the error and returns an
// empty result.
func (b *builder) apply(n fsmpb.Number, body proto.Message) *fsmpb.Result {
	b.index++
	b.nowMs += 10
	stamp := fsm.Stamp{TimeMs: b.nowMs}
	binary.BigEndian.PutUint64(stamp.RequestID[:], b.random.Uint64())
	binary.BigEndian.PutUint64(stamp.RequestID[8:], b.index)
	entry, err := fsm.Encode(n, stamp, body)
	var r *fsmpb.Result
	if err == nil {
		r, err = fsmpb.DecodeResult(b.state.Apply(b.index, entry))
	}
	if err == nil {
		err = fsm.ResultError(r)
	}
	if err != nil {
		b.err = cmp.Or(b.err, fmt.Errorf("scale: command %d: %w", n, err))
		return &fsmpb.Result{}
	}
	return r
}

// finish runs a queued driver to completion in a single attempt. i selects the agent.
func (b *builder) finish(id string, i int) {
	agent, host := fmt.Sprint("scale-S", i%2000), fmt.Sprintf("agent-%04d.example.org", i%2000)
	b.apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
		DriverId: id, TaskId: id, AgentId: agent, AgentHost: host, FrameworkId: FrameworkID + "-" + id,
	}}})
	for _, state := range []fsm.TaskState{fsmpb.TaskRunning, fsmpb.TaskFinished} {
		uuid := binary.BigEndian.AppendUint64(nil, b.random.Uint64())
		b.apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{
			TaskId: id, State: int32(state), AgentId: agent, ExecutorId: id,
			Uuid: binary.BigEndian.AppendUint64(uuid, b.random.Uint64()), Timestamp: float64(b.nowMs) / 1000,
			HasSource: true, Source: 2, Message: "Command exited with status 0",
		}}})
	}
}

// ScheduleName returns the name of schedule number i.
func ScheduleName(i int) string { return fmt.Sprintf("report-%05d", i) }

// AppID returns the id of application number i.
func AppID(i int) string { return fmt.Sprintf("app-notebook-%04d", i) }

// addSchedule adds a schedule that runs at a minute of each day.
func (b *builder) addSchedule(i, minute int, driver *fsmpb.SubmitDriver) {
	b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: ScheduleName(i), Cron: fmt.Sprintf("%d %d * * *", minute%60, minute/60), Timezone: "UTC",
		Overlap: schedule.OverlapForbid, Keep: 10, Driver: driver, User: "reports",
	}})
}

// Executors is the number of executors that each application wants. Each needs [Cores] and [MemMiB].
const Executors = 2

// addApplication registers hosted application number i, with the given failover timeout.
func (b *builder) addApplication(i int, timeout time.Duration) {
	currentUser, err := user.Current() // nodes stop applications whose executors would run as anyone else
	if err != nil {
		b.err = cmp.Or(b.err, err)
		return
	}
	name := fmt.Sprintf("notebook-%04d", i)
	spec, err := json.Marshal(api.Application{
		Name: name, DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:7078", SparkVersion: "3.5.1", SparkHome: "/opt/spark",
		Properties: map[string]string{"spark.executor.cores": fmt.Sprint(Cores), "spark.cores.max": fmt.Sprint(Executors * Cores)},
	})
	b.err = cmp.Or(b.err, err)
	b.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
		FailoverTimeoutMs: timeout.Milliseconds(),
		App: &fsmpb.RegisterApp{
			AppId: AppID(i), Name: name, User: currentUser.Username, Spec: spec, FrameworkId: "scale-" + name,
			Totals: []*fsm.ProfileTotal{{Total: Executors}},
		},
	})
}

// Archive writes the state as an archive that a cluster can restore.
func Archive(w io.Writer, s *fsm.State) error {
	view := s.View()
	size, err := view.WriteTo(io.Discard)
	if err != nil {
		return err
	}
	return raftstore.WriteArchive(w, raftstore.ArchiveMeta{
		Machine: "ha-dispatcher", Index: view.Index(), Term: 1, Size: size,
	}, view)
}
