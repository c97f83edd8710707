package apphost

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// An application in client mode runs in the queue that it names, or else in the cluster's default queue. One whose
// driver runs in cluster mode belongs to that driver's queue.

// queueFor returns the queue to register an application in. named is the one that the application names, or "". The
// state machine ignores the queue if the application is already registered, or if its driver runs in cluster mode.
//
// The default queue is not written into the specification, so a registration can be repeated on a node with another
// default.
func (c *Config) queueFor(named string) string { return cmp.Or(named, c.DefaultQueue) }

// checkQueue rejects the queue of a new application in client mode if it is not declared. An empty name is valid.
func (c *Config) checkQueue(name string) error {
	if undeclared := query.UndeclaredQueueWarning(name, c.Queues); name != "" && undeclared != "" {
		return invalidProperty(sparkconf.AppQueue.Name, undeclared)
	}
	return nil
}

// checkDriverQueue rejects a new application in client mode if its ignoredQueue is private or has a Unix user, because it would
// run without the protection that its user expects. Any other ignored queue only causes a queueWarning.
func checkDriverQueue(v *fsm.View, properties map[string]string, actual string) error {
	wanted := ignoredQueue(properties, actual)
	if q := v.Quota(wanted, ""); !q.GetPrivate() && q.GetTaskUser() == "" {
		return nil
	}
	return invalidProperty(sparkconf.Queue.Name, fmt.Sprintf("has no effect in client mode, so %s would not protect the application; "+
		"set %s=%s instead", fsm.Account{Queue: wanted}, sparkconf.AppQueue.Name, wanted))
}

// ignoredQueue returns the queue that an application names only with sparkconf.Queue, which has no effect in client mode. It
// returns "" if there is none, or if that is actual, the queue in which the application runs.
func ignoredQueue(properties map[string]string, actual string) string {
	if wanted := properties[sparkconf.Queue.Name]; wanted != actual && properties[sparkconf.AppQueue.Name] == "" {
		return wanted
	}
	return ""
}

// registrationError returns the state machine's rejection of a registration, or nil. If the user may not use a queue
// that they have never named, the error says where that queue comes from.
func registrationError(r *fsmpb.Result, namedQueue string) error {
	if fsm.Code(r.Code) == fsm.CodeForbidden && namedQueue == "" {
		advice := ". This is the default queue of applications in client mode; choose another with " + sparkconf.AppQueue.Name
		return &fsm.RefusedError{Code: fsm.CodeForbidden, Message: r.Message + advice}
	}
	return fsm.ResultError(r)
}

// queueWarning returns a warning if an application in client mode names a queue with the property for drivers, and is
// therefore not in that queue. Otherwise it returns "".
func queueWarning(a *fsm.App) string {
	// Most specifications lack the property, and need not be decoded.
	if !bytes.Contains(a.Spec, []byte(`"`+sparkconf.Queue.Name+`"`)) {
		return ""
	}
	spec, err := decodeSpec(a)
	if err != nil {
		return ""
	}
	actual := a.Owner.GetQueue()
	wanted := ignoredQueue(spec.Properties, actual)
	if wanted == "" {
		return ""
	}
	where := "outside all queues"
	if actual != "" {
		where = "in " + fsm.Account{Queue: actual}.String()
	}
	return fmt.Sprintf("%s has no effect in client mode, so the application runs %s; set %s=%s instead",
		sparkconf.Queue.Name, where, sparkconf.AppQueue.Name, wording.Truncate(wanted))
}
