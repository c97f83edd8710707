package query

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// MayFetchFiles reports whether a task of the driver may fetch its uploaded files: from its launch until it starts
// or ends. Its token must not last longer, because Mesos writes the URLs to the task's stderr.
func MayFetchFiles(d *fsm.Driver, task string) bool {
	a := d.Current()
	return d.State.Active() && a != nil && a.TaskID == task && len(a.FetchHash) > 0 && a.StartedMs == 0
}

// ExecutorFiles returns the uploaded files that a driver's executors fetch. conf has the driver's properties.
func ExecutorFiles(v *fsm.View, d *fsm.Driver, conf sparkconf.Conf) fetch.Files {
	return fetch.FromConf(conf).ForExecutors(func(hash string) int64 {
		f, _ := v.File(hash, d.User)
		return f.Size
	})
}
