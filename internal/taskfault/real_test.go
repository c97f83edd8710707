package taskfault_test

import (
	"os"
	"path/filepath"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
)

func TestRealMesosGivesOneReasonForAMissingFileAndABrokenContainerizer(t *testing.T) {
	m := realmesos.Require(t, realmesos.Options{Separate: true})
	f := tasks.Subscribe(t, m.Addr())
	fails := func(id string, want taskfault.Fault, files ...mesos.CommandInfo_URI) {
		f.Launch(id, mesos.TaskInfo{Command: &mesos.CommandInfo{Value: new("true"), URIs: files}})
		st := f.WaitState(id, mesos.TASK_FAILED)
		stored := &fsmpb.Status{State: int32(st.GetState()), HasReason: true, Reason: int32(st.GetReason()), Message: st.GetMessage()}
		if got := taskfault.Of(stored, false).Fault; got != want || st.GetReason() != mesos.REASON_CONTAINER_LAUNCH_FAILED {
			t.Errorf("%s: fault %d for %s (%s), want %d for a failed launch", id, got, st.GetReason(), st.GetMessage(), want)
		}
	}
	fails("missing", taskfault.Task, mesos.CommandInfo_URI{Value: filepath.Join(t.TempDir(), "missing")})

	found, _ := filepath.Glob(filepath.Join(m.WorkDir(), "agent-0", "agents", "*", "run*", "containers"))
	if len(found) != 1 {
		t.Fatalf("the agent's runtime directories are %q, want one", found)
	}
	if err := os.RemoveAll(found[0]); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(found[0], nil, 0o600); err != nil {
		t.Fatal(err)
	}
	fails("broken", taskfault.Infrastructure)
}
