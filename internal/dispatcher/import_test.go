package dispatcher_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func toImport(n int, sub launch.Submission) (all []dispatcher.ImportedDriver) {
	for i := range n {
		id := fmt.Sprintf("driver-20260101000000-%04d", i+1)
		all = append(all, dispatcher.ImportedDriver{ID: id, Submission: sub, State: fsm.DriverQueued})
	}
	return all
}

func TestALargeImportIsSplitAndFailsWithAnyOfItsEntries(t *testing.T) {
	log := &fake.Log{State: fsm.New()}
	svc := serviceOn(fake.Limited{Log: log, MaxBytes: 1100 << 10}, log.State)
	large := command
	large.Environment = map[string]string{"A": strings.Repeat("x", 50_000)}
	drivers := toImport(25, large)
	for _, part := range [][]dispatcher.ImportedDriver{drivers[:1], drivers} {
		log.BeforeNext(func() error { return errBroken })
		if _, err := svc.Import(t.Context(), "fw", part, false); !errors.Is(err, errBroken) {
			t.Errorf("Import of %d drivers = %v, want the log's error", len(part), err)
		}
	}
	log.BeforeNext(func() error {
		log.BeforeNext(func() error { return errBroken })
		return nil
	})
	if _, err := svc.Import(t.Context(), "fw", drivers, false); !errors.Is(err, raftstore.ErrOutcomeUnknown) {
		t.Errorf("if the second entry fails, Import = %v, want an unknown outcome", err)
	}
	_, err := svc.Import(t.Context(), "fw", drivers, false)
	assert.NoError(t, err)
	assert.Equal(t, "the number of imported drivers", log.State.View().Len(), len(drivers))
}

func TestAnImportFromAnotherFrameworkIsRefused(t *testing.T) {
	log := &fake.Log{State: fsm.New()}
	svc, drivers := serviceOn(log, log.State), toImport(2, command)
	assert.NoError(t, errorOnly(svc.Import(t.Context(), "fw", drivers[:1], false)))
	if svc.AwaitsImport() == nil {
		t.Error("the leader may subscribe before all drivers are imported")
	}
	for _, dryRun := range []bool{true, false} {
		if out, err := svc.Import(t.Context(), "other", drivers[1:], dryRun); err != nil || out[0].Err == nil {
			t.Errorf("dry run: %t, got %+v and %v, want the driver refused", dryRun, out, err)
		}
	}
	assert.NoError(t, svc.CompleteImport(t.Context(), "fw"))
	if svc.CompleteImport(t.Context(), "other") == nil {
		t.Error("the import of the other framework was completed")
	}
}

func TestASubmissionIsAcceptedRightAfterAnImportWithoutDrivers(t *testing.T) {
	log := &fake.Log{State: fsm.New()}
	log.Answer = func(context.Context, []byte) ([]byte, error) { return []byte("{}"), nil }
	cfg := dispatcher.Config{Launch: launch.DispatcherConf{Master: "127.0.0.1:5050"}, AwaitImport: true}
	svc := dispatcher.NewService(cfg, log, log.State)
	_, err := svc.Submit(t.Context(), command, dispatcher.Request{})
	assert.ErrorContains(t, err, "not ready")
	assert.NoError(t, svc.CompleteImport(t.Context(), "fw"))
	receipt, err := svc.Submit(t.Context(), command, dispatcher.Request{})
	assert.NoError(t, err)
	_, found := log.State.Driver(receipt.DriverID)
	assert.Equal(t, "whether the driver is queued", found, true)
}

// Otherwise, the operator would submit it a second time.
func TestAnImportedDriverStaysKnownIfItIsNoLongerValid(t *testing.T) {
	log := &fake.Log{State: fsm.New()}
	svc := serviceOn(log, log.State)
	assert.NoError(t, errorOnly(svc.Import(t.Context(), "fw", toImport(1, command), false)))
	out, err := svc.Import(t.Context(), "fw", toImport(2, launch.Submission{}), false)
	if err != nil || !out[0].Known || out[0].Err != nil || out[1].Err == nil {
		t.Errorf("got %+v and %v, want the first known and the second refused", out, err)
	}
}

func TestAnImportOfManySmallDriversIsSplit(t *testing.T) {
	log := &fake.Log{State: fsm.New()}
	svc := serviceOn(log, log.State)
	assert.NoError(t, errorOnly(svc.Import(t.Context(), "fw", toImport(501, command), false)))
	assert.Equal(t, "entries", log.Entries(), 2)
	assert.Equal(t, "drivers", log.State.View().Len(), 501)
}

func TestARunningDriverOfAnUndeclaredQueueIsLaunchedAgainAsSubmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fake.Log{State: fsm.New()}
		svc := serviceOn(log, log.State)
		in := toImport(1, launch.Submission{AppResource: "/a.jar", MainClass: "M", Properties: map[string]string{
			"spark.app.name": "d", launch.KeyQueue: "gone", "spark.mesos.driver.constraints": "rack:a",
		}})
		id := in[0].ID
		in[0].State, in[0].Supervise = fsm.DriverRunning, true
		in[0].TaskID, in[0].AgentID = id, "agent"
		in[0].Cores, in[0].MemoryMiB = 1, 1408
		warnings := strings.Join(assert.Must(svc.Import(t.Context(), "fw", in, false))[0].Warnings, "\n")
		assert.NoError(t, svc.CompleteImport(t.Context(), "fw"))

		s := newStageOn(t, log, nil)
		m := s.subscribed()
		m.Update(id, "agent", mesos.TASK_FAILED)
		d := s.in(id, fsm.DriverRetrying)
		time.Sleep(10 * time.Second) // longer than the back-off
		offers(m, "without a rack")
		time.Sleep(time.Second)
		assert.Equal(t, "the launches on an agent without the rack", len(m.Calls("ACCEPT")), 0)
		assert.Equal(t, "the queue", d.Queue, launch.DefaultQueue)
		assert.Contains(t, warnings, "it is adopted in the default queue")
	})
}
