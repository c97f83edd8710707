package host

import (
	"bytes"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// queueFor returns the queue to register an application in, given the one that it names. The state ignores it
// for an application that is already registered, or whose driver runs in cluster mode.
//
// The default stays out of the specification, so a registration can be repeated on a node with another default.
func (c *Config) queueFor(named string) string {
	if named != "" || c.CommandSet() < commandset.QueueAccessSince {
		return named
	}
	return c.DefaultQueue
}

// checkQueue checks the queue of a new application in client mode, if it has one.
func (c *Config) checkQueue(name string) error {
	switch undeclared := query.UndeclaredQueueWarning(name, c.Queues); {
	case name == "":
	case undeclared != "":
		return wrongProperty(sparkconf.AppQueue.Name, undeclared)
	case c.CommandSet() < commandset.QueueAccessSince:
		why := c.tooOld(commandset.QueueAccessSince, "for "+sparkconf.AppQueue.Name)
		return &fsm.RefusedError{Code: fsm.CodeNotReady, Message: why}
	}
	return nil
}

// registrationError returns the refusal of a registration, or nil. If a user may not use a queue that they have
// never named, it says where that queue comes from.
func registrationError(r *fsmpb.Result, namedQueue string) error {
	if fsm.Code(r.Code) == fsm.CodeForbidden && namedQueue == "" {
		advice := ". This is the default queue of applications in client mode; choose another with " + sparkconf.AppQueue.Name
		return &fsm.RefusedError{Code: fsm.CodeForbidden, Message: r.Message + advice}
	}
	return fsm.ResultError(r)
}

// queueWarning returns a warning if an application in client mode has asked for a queue as drivers do, and is
// therefore not in it. Otherwise it returns "".
func queueWarning(a *fsm.App) string {
	if !bytes.Contains(a.Spec, []byte(`"`+sparkconf.Queue.Name+`"`)) { // most need not be decoded
		return ""
	}
	spec, err := decode(a)
	if err != nil {
		return ""
	}
	wanted, actual := spec.Properties[sparkconf.Queue.Name], a.Owner.GetQueue()
	if wanted == "" || wanted == actual || spec.Properties[sparkconf.AppQueue.Name] != "" {
		return ""
	}
	where := "outside all queues"
	if actual != "" {
		where = "in " + fsm.Account{Queue: actual}.String()
	}
	return fmt.Sprintf("%s has no effect in client mode, so the application runs %s; set %s=%s instead",
		sparkconf.Queue.Name, where, sparkconf.AppQueue.Name, wording.Truncate(wanted))
}
