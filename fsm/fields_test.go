package fsm

import (
	"bufio"
	"bytes"
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// stored checks that a record and its message have the same fields, other than the reserved ones.
func stored[R, M any](t *testing.T, to func(*R) *M, from func(*M) *R, reserved string) {
	t.Helper()
	testutil.KeepsEveryField(t, func(r *R) *R { return from(to(r)) }, "")
	testutil.KeepsEveryField(t, func(m *M) *M { return to(from(m)) }, reserved)
}

func TestSnapshotsKeepEveryField(t *testing.T) {
	testutil.KeepsEveryField(t, func(d *Driver) *Driver { return driverFromPB(driverToPB(d)) },
		"IsOutcome") // follows from where it is stored
	testutil.KeepsEveryField(t, func(p *fsmpb.Driver) *fsmpb.Driver { return driverToPB(driverFromPB(p)) }, "")
	stored(t, requestToPB, requestFromPB, "")
	// Only four reasons for waiting can be stored. The message has a field for each, so its round trip covers them.
	testutil.KeepsEveryField(t, func(s *Schedule) *Schedule { return scheduleFromPB(scheduleToPB(s)) }, "Waiting.Ms Waiting.Reason")
	testutil.KeepsEveryField(t, func(p *fsmpb.Schedule) *fsmpb.Schedule { return scheduleToPB(scheduleFromPB(p)) }, "")
	stored(t, appToPB, appFromPB, "")
	stored(t, executorToPB, executorFromPB, "")

	testutil.KeepsEveryField(t, func(s *scalars) *scalars {
		var b bytes.Buffer
		var h fsmpb.Header
		if err := (&View{records: newTrees(), scalars: *s}).write(&b); err != nil {
			t.Fatal(err)
		}
		if err := protodelim.UnmarshalFrom(bufio.NewReader(&b), &h); err != nil {
			t.Fatal(err)
		}
		return new(scalarsFromPB(&h))
	}, "nextReq journal") // both are restored from records
}

func TestAViewHasEveryTree(t *testing.T) {
	n := retaining(t, 1)
	n.fail(nil) // for failedBytes
	n.finish(1)
	v := reflect.ValueOf(n.s.View().records)
	for i := range v.NumField() {
		if name := v.Type().Field(i).Name; v.Field(i).IsZero() && name != "allowances" { // only Apply has these
			t.Errorf("the view has no tree %s, want trees.copy to copy it", name)
		}
	}
}

func TestEncodeWritesEveryField(t *testing.T) {
	encode := func(s *Stamp) *fsmpb.Command {
		entry, err := Encode(fsmpb.NumberKillDriver, *s, &fsmpb.KillDriver{DriverId: "d"})
		c := new(fsmpb.Command)
		if err == nil {
			err = proto.Unmarshal(StampClock(entry, 1, CommandVersion), c)
		}
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	testutil.WritesEveryField(t, encode(testutil.Filled[Stamp]()), "")
	testutil.KeepsEveryField(t, func(s *Stamp) *Stamp {
		c := encode(s)
		return &Stamp{RequestID(c.RequestId), c.TimeMs, c.Fingerprint, RequestID(c.FormerId), c.Answer}
	}, "")
}

// applied checks that every field of a command, other than the exceptions, has an effect on the state.
func applied[M any, P interface {
	*M
	proto.Message
}](t *testing.T, number Number, start func(testing.TB) *node, valid func(P), except string) {
	t.Helper()
	command := func() *M {
		c := testutil.Filled[M]()
		valid(c)
		return c
	}
	start(t).ok(number, P(command()))
	testutil.ReadsEveryField(t, command, func(c *M) []byte {
		n := start(t)
		n.do(number, P(c))
		return snapshot(t, n.s)
	}, except)
}

func TestCommandsPassOnEveryField(t *testing.T) {
	withFile := func(t testing.TB) *node {
		n := subscribed(t)
		n.ok(fsmpb.NumberAddFile, addFile(someHash, "ann", 1))
		return n
	}
	// An ID that is given makes the prefix unnecessary. Repeats needs an earlier driver.
	applied(t, fsmpb.NumberSubmitDriver, withFile, func(c *fsmpb.SubmitDriver) {
		c.NamedRun.Key, c.NamedRun.Generations = namedRun("a", 1).NamedRun.Key, []uint64{1}
		c.User, c.Files = "ann", []string{someHash}
		c.Once, c.Replace = false, false
	}, "IdPrefix Repeats Supersede RequireSameJob")
	applied(t, fsmpb.NumberImportDriver, newNode, func(c *fsmpb.ImportDriver) {
		c.State = string(DriverRetrying)
		c.TaskId = TaskID(c.Driver.DriverId, c.Attempt)
		c.Last.State = int32(fsmpb.TaskFailed)
	}, "Driver.IdPrefix Driver.Repeats Driver.Once Driver.Replace Driver.NamedRun Driver.Supersede "+
		"Driver.RequireSameJob Last.TaskId")
	applied(t, fsmpb.NumberSetSchedule, withFile, func(c *fsmpb.SetSchedule) {
		c.Schedule.Driver.User, c.Schedule.Driver.Files = "ann", []string{someHash}
		c.Revision = 0
		c.Schedule.Overlap = schedule.OverlapAllow
		c.Schedule.Driver.DriverId = ""
	}, "Schedule.Revision Schedule.ChangedMs Schedule.Paused Schedule.Note Schedule.NextMs Schedule.QueuedMs "+ // set by Apply
		"Schedule.WaitingMs Schedule.Blocked Schedule.Runs Schedule.SuccessMs Schedule.Missed Schedule.Skipped "+
		"Schedule.MissedMs Schedule.Restored Schedule.DoubtfulMs Schedule.HandledMs Schedule.SinceMs Schedule.PhaseMs Schedule.Former "+
		"Schedule.DelayedMs Schedule.UncertainMs Schedule.Backfill Schedule.Failures Schedule.FailedRun Schedule.FailedForMs "+
		"Schedule.OwnerRevoked Schedule.Outcomes Schedule.RestoredFromMs Schedule.Refused "+
		"DropBacklog") // it needs a backlog
	applied(t, fsmpb.NumberRegisterApp, newNode, func(*fsmpb.RegisterApp) {}, "Options") // only for a registered application
	applied(t, fsmpb.NumberHostApp, newNode, func(*fsmpb.HostApp) {}, "IdPrefix MaxApps App.Options NamesUser")

	const id = "driver-0001"
	applied(t, fsmpb.NumberLaunchDrivers, func(t testing.TB) *node {
		n := subscribed(t)
		n.submitAs("ann", "etl")
		n.runAs("etl", "u-etl", "ann")
		return n
	}, func(c *fsmpb.LaunchDrivers) {
		l := c.Launches[0]
		l.TaskUser = "u-etl"
		l.DriverId, l.TaskId, l.Attempt = id, id, 0
	}, "")

	withApp := func(totals ...*ProfileTotal) func(testing.TB) *node {
		return func(t testing.TB) *node {
			n := newNode(t)
			n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", Totals: totals})
			n.appEvent("app", FrameworkSubscribe, "fw")
			return n
		}
	}
	applied(t, fsmpb.NumberLaunchExecutors, withApp(&ProfileTotal{Total: 1}), func(c *fsmpb.LaunchExecutors) {
		c.AppId, c.Launches[0].Number, c.Launches[0].Profile = "app", 0, 0
	}, "Launches.Cpus Launches.Name Launches.Executor Launches.Key Launches.Ports") // only for tasks
	applied(t, fsmpb.NumberLaunchTasks, withApp(), func(c *fsmpb.LaunchTasks) {
		l, x := c.Launches[0], c.Executors[0]
		c.AppId, l.Executor, x.First, x.AgentId = "app", l.Number, l.Number, l.AgentId
	}, "Launches.Profile Launches.Cores Launches.Uploads "+ // only for executors
		"Executors.Host Executors.SinceMs Executors.FrameworkId") // set by Apply
}

func TestUnknownFieldsAreDropped(t *testing.T) {
	unknown := protowire.AppendString(protowire.AppendTag(nil, 999, protowire.BytesType), "of a later release")
	apply := func(extra []byte) []byte {
		n, c := subscribed(t), testutil.Filled[fsmpb.SubmitDriver]()
		c.Files = nil // they would have to exist
		c.ProtoReflect().SetUnknown(extra)
		c.TimeLimits.ProtoReflect().SetUnknown(extra)
		entry, err := Encode(fsmpb.NumberSubmitDriver, n.stamp(), c)
		if err != nil {
			t.Fatal(err)
		}
		wantCode(t, n.raw(slices.Concat(entry, extra)).Code, CodeOK)
		return snapshot(t, n.s)
	}
	if !bytes.Equal(apply(unknown), apply(nil)) {
		t.Error("an unknown field has changed the state")
	}
}

func TestInvalidUTF8IsRefused(t *testing.T) {
	fields := new(fsmpb.SubmitDriver).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Kind() != protoreflect.StringKind {
			continue
		}
		n, c := subscribed(t), &fsmpb.SubmitDriver{IdPrefix: "driver-"}
		c.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(nil, f.Number(), protowire.BytesType), "\xff"))
		if r := n.do(fsmpb.NumberSubmitDriver, c); Code(r.Code) != CodeMalformed || r.Message != "submit driver cannot be decoded" {
			t.Errorf("%s: %v, want CodeMalformed because it cannot be decoded", f.Name(), r)
		}
	}
}
