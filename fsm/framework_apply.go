package fsm

import "github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"

func applyFrameworkEvent(t *txn, c *fsmpb.FrameworkEvent) *fsmpb.Result {
	fw := t.scalars.framework
	if c.FrameworkId != "" && fw.ID != "" && c.FrameworkId != fw.ID {
		return refuse(CodeFrameworkID, "framework %s is committed; %s is another one", fw.ID, c.FrameworkId)
	}
	was := fw.State
	fw.Message = c.Message
	if r := t.fireFramework(&fw, nil, c); r != nil {
		return r
	}
	if was != fw.State || t.scalars.framework.Master != fw.Master {
		fw.SinceMs = t.timeMs
		t.scalars.framework = fw
		t.emit(Change{Kind: ChangeFramework, ID: fw.ID, Event: c.Event, From: string(was), To: string(fw.State), Reason: c.Message})
		t.recordFrameworkEvent(c)
		return ok()
	}
	t.scalars.framework = fw
	return &fsmpb.Result{Code: uint32(CodeUnchanged)}
}

// abandonActive ends the drivers of a removed framework: Mesos killed their tasks
// along with it. Supervised ones are retried under the next framework.
func (t *txn) abandonActive(frameworkID string) {
	var active []*Driver
	t.records.active.Scan(func(_ string, d *Driver) bool {
		active = append(active, d)
		return true
	})
	for _, d := range active {
		event := t.retryOr(d, d.Current(), TaskLost, EventLost)
		next := *d
		a := *d.Current()
		a.EndedMs = t.timeMs
		next.Attempts = d.withAttempt(len(d.Attempts)-1, &a)
		next.Reason = "framework " + frameworkID + " was removed from Mesos"
		t.fireDriverWith(d, &next, driverEvent{name: event, taskID: a.TaskID})
	}
}
