package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// checkTaskUser refuses a user for tasks that no agent can have, or that would protect nothing.
func (c *Config) checkTaskUser() error {
	name := sparkconf.TaskUser.Get(c.Spark)
	wrong := &sparkconf.ValueError{Key: sparkconf.TaskUser.Name, Value: name}
	switch {
	case !sparkconf.TaskUser.IsSet(c.Spark):
		return nil
	case strings.Trim(name, "0123456789") == "" || strings.ContainsAny(name, " \t\r\n:/,*\"'"):
		wrong.Allowed = "the name of one Unix user, such as spark"
	case taskuser.Privileged(name, c.User):
		wrong.Allowed = "a user other than root and the node's own, because those can read its tokens and keys"
	case c.reportedCommandSet() < commandset.TaskUserSince:
		return fmt.Errorf("%s cannot be used with %s=%d, because older releases ignore it; finish the upgrade first",
			sparkconf.TaskUser.Name, sparkconf.HoldCommandSet.Name, c.reportedCommandSet())
	default:
		return nil
	}
	return wrong
}

// userWarnings says if drivers may not run as the user that this node's configuration suggests. set is the cluster's command set.
func (n *Node) userWarnings(set uint32) []string {
	key := sparkconf.TaskUser
	chosen, inMesos := key.IsSet(n.cfg.Spark), n.frameworkUser.Load()
	switch {
	case chosen && set < commandset.TaskUserSince:
		return []string{"it refuses new jobs, because another node is too old for " + key.Name +
			" or has a hold; finish the upgrade and end any hold, or remove the property until then"}
	case !chosen && inMesos != nil && *inMesos != n.cfg.User:
		return []string{fmt.Sprintf("it runs as %q, but drivers run as %q, because Mesos keeps the user that the framework first "+
			"registered with; choose their user with %s on all nodes", n.cfg.User, *inMesos, key.Name)}
	}
	return nil
}

// watchFrameworkUser asks Mesos for the framework's user after each subscription, until ctx is done. Only Mesos knows that user:
// it silently ignores the one in a later subscription, unless a new master has forgotten the framework.
func (n *Node) watchFrameworkUser(ctx context.Context) {
	var answered fsm.Framework
	backoff := retry.Backoff{Min: time.Second, Max: time.Minute}
	for retry.Sleep(ctx, announceInterval/2) {
		fw := n.state.Framework()
		if fw.State != fsm.FrameworkSubscribed || (fw.SinceMs == answered.SinceMs && fw.Master == answered.Master) {
			continue
		}
		if err := n.readFrameworkUser(ctx, fw.ID); err != nil {
			n.cfg.Logger.Debug("cannot find out which user drivers run as", "error", err)
			backoff.Wait(ctx)
			continue
		}
		answered = fw
		backoff.Reset()
	}
}

func (n *Node) readFrameworkUser(ctx context.Context, id string) error {
	master, err := n.master().Leader()
	if err != nil {
		return err
	}
	m := frameworklist.Master{URL: master, Call: func(ctx context.Context, master, path string, body []byte, into any) error {
		err := n.master().Call(ctx, master+path, body, into)
		if err != nil && !errors.As(err, new(net.Error)) { // the master has responded
			return frameworklist.ErrHidden
		}
		return err
	}}
	f, err := frameworklist.Find(ctx, id, m.FromList, m.FromDetails)
	n.frameworkHidden.Store(err == nil && f.ID == "")
	if f.ID == "" {
		return cmp.Or(err, frameworklist.ErrHidden)
	}
	n.frameworkUser.Store(&f.User)
	return nil
}
