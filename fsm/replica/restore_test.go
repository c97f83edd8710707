package replica

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// withApplication returns a machine that has an application, but no driver.
func withApplication(t *testing.T, framework string) Machine {
	t.Helper()
	m := Machine{State: fsm.New(), Clock: NewClock(time.Now)}
	for number, body := range map[fsmpb.Number]proto.Message{
		fsmpb.NumberFrameworkEvent: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: framework},
		fsmpb.NumberRegisterApp:    &fsmpb.RegisterApp{AppId: "app"},
	} {
		data, err := fsm.Encode(number, fsm.Stamp{TimeMs: time.Now().UnixMilli(), RequestID: fsm.RequestID{byte(number)}}, body)
		if err != nil {
			t.Fatal(err)
		}
		m.Apply(raftstore.Entry{Index: m.State.Index() + 1, Data: m.Stamp(data, fsm.CommandVersion)})
	}
	return m
}

// restoreInto restores a backup of the cluster "old" into a machine of the given cluster.
func restoreInto(m Machine, cluster string, backup *fsm.View) error {
	var data bytes.Buffer
	if _, err := backup.WriteTo(&data); err != nil {
		return err
	}
	prepared, err := m.PrepareRestore(raftstore.ArchiveMeta{Cluster: "old"}, cluster, &data)
	if err != nil {
		return err
	}
	_, err = prepared.WriteTo(&data)
	return errors.Join(err, m.Restore(&data))
}

func TestAClusterWithOnlyApplicationsRefusesAForeignArchive(t *testing.T) {
	err := restoreInto(withApplication(t, "ours"), "new", withApplication(t, "theirs").State.View())
	if !errors.Is(err, raftstore.ErrWrongCluster) {
		t.Errorf("got %v, want ErrWrongCluster", err)
	}
}

func TestLogTimeGoesOnFromTheBackupOnlyInAnotherCluster(t *testing.T) {
	for cluster, want := range map[string]time.Duration{"old": 0, "new": time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			backup := withApplication(t, "fw").State.View()
			time.Sleep(time.Hour)
			m := withApplication(t, "fw")
			if err := restoreInto(m, cluster, backup); err != nil || time.Since(m.Clock.Now()) != want {
				t.Errorf("in the %s cluster, log time is %v behind (%v), want %v", cluster, time.Since(m.Clock.Now()), err, want)
			}
		})
	}
}

func TestEachRestoreOfABackupGoesOnWithNewExecutorNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := withApplication(t, "fw")
		backup := m.State.View()
		var used uint64
		restore := func(what string) {
			err := restoreInto(m, "old", backup)
			a, _ := m.State.App("app")
			if err != nil || a.NextNumber <= used {
				t.Fatalf("%s: got %+v and %v, want a next number above %d", what, a, err, used)
			}
			used = a.NextNumber
		}
		restore("at first")
		restore("again")
		time.Sleep(24 * time.Hour)
		m = Machine{State: fsm.New()}
		restore("a day later, without the state")
	})
}

func TestWhatTheStateCannotReadIsReportedToTheLog(t *testing.T) {
	m := Machine{State: fsm.New()}
	if err := m.Restore(strings.NewReader("damaged")); !errors.Is(err, fsm.ErrSnapshot) {
		t.Errorf("a damaged snapshot: got %v, want ErrSnapshot", err)
	}
	later, err := fsm.Encode(9999, fsm.Stamp{}, &fsmpb.Policy{})
	assert.NoError(t, err)
	if m.CheckCommand(later) == nil {
		t.Error("the check of a command of a later release: got no error, want one")
	}
}
