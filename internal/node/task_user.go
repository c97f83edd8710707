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
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
)

// Drivers run as sparkconf.TaskUser if that is set, and otherwise as the user of the framework. This file validates the
// property, and warns if drivers don't run as the user that the node's configuration suggests. It also decides whether
// that configuration lets queues have Unix users of their own.

// checkTaskUser rejects a task user that is not a valid user name, or that could read the node's secrets.
func (c *Config) checkTaskUser() error {
	name := sparkconf.TaskUser.Get(c.Spark)
	invalid := &sparkconf.ValueError{Key: sparkconf.TaskUser.Name, Value: name}
	switch {
	case !sparkconf.TaskUser.IsSet(c.Spark):
		return nil
	case !isUserName(name):
		invalid.Allowed = "the name of one Unix user, such as spark"
	case taskuser.IsPrivileged(name, c.User):
		invalid.Allowed = "a user other than root and the node's own, because those can read its tokens and keys"
	default:
		return nil
	}
	return invalid
}

// checkJobsUser refuses a node that admits anyone but its own user and root, unless the operator has chosen the user of their jobs.
func (c *Config) checkJobsUser() error {
	own, other := sparkconf.RunJobsAsNodeUser, sparkconf.TaskUser
	asNodeUser, err := own.GetOr(c.Spark, false)
	switch admitsOthers := c.REST.Authenticates() || c.REST.AdmitsEveryone() || c.AllowPlainRaft; {
	case err != nil:
		return nil // checkProperties reports it
	case asNodeUser && other.IsSet(c.Spark):
		err = fmt.Errorf("%s=true contradicts %s: remove one of them", own.Name, other.Name)
	case admitsOthers && !asNodeUser && !other.IsSet(c.Spark):
		err = fmt.Errorf("other users' jobs would run as this node's Unix user, %s, and could read its tokens, keys and data: "+
			"set the property %s to a user that exists on all agents; or, if you trust every user as an operator, set %s=true",
			c.User, other.Name, own.Name)
	}
	return console.BlameSettings(err, own.Name, other.Name, "auth-tokens", "rest-client-ca", "allow-unauthenticated", "properties-file",
		"conf")
}

// isUserName reports whether name can be the name of one Unix user.
func isUserName(name string) bool {
	return strings.Trim(name, "0123456789") != "" && !strings.ContainsAny(name, " \t\r\n\x00:/,*\"'")
}

// checkQueueUser is the node's dispatcher.Config.CheckQueueUser.
func (c *Config) checkQueueUser(name string) error {
	key := sparkconf.TaskUser
	switch {
	case !isUserName(name):
		return errors.New("give the name of one Unix user, such as spark-finance")
	case taskuser.IsPrivileged(name, c.User):
		return errors.New("root and the node's own user can read its tokens and keys; choose another user")
	case !key.IsSet(c.Spark):
		return fmt.Errorf("other jobs could read the nodes' tokens; set %s on all nodes", key.Name)
	case key.Get(c.Spark) == name:
		return fmt.Errorf("all other jobs would run as that user too; give the queue and %s different users", key.Name)
	case !c.REST.Authenticates():
		return errors.New("without authentication, everybody is an operator; give all nodes --auth-tokens or --rest-client-ca")
	}
	return nil
}

// checkQueueUsers returns an error if this node's configuration does not suit the Unix user of some queue. Such a node must not
// launch anything, so it is not eligible to lead. Failing the jobs instead would let a typo on one node empty all queues.
func (n *Node) checkQueueUsers() error {
	for _, q := range n.state.View().QueuesWithTaskUser() {
		if err := n.cfg.checkQueueUser(q.TaskUser); err != nil {
			return fmt.Errorf("%w: %s has the Unix user %s, but %w", framework.ErrMisconfigured, fsm.Account{Queue: q.Queue}, q.TaskUser, err)
		}
	}
	return nil
}

// userWarnings returns a warning if the framework has another user in Mesos than this node's.
func (n *Node) userWarnings() []string {
	key, frameworkUser := sparkconf.TaskUser, n.frameworkUser.Load()
	if !key.IsSet(n.cfg.Spark) && frameworkUser != nil && *frameworkUser != n.cfg.User {
		return []string{fmt.Sprintf("it runs as %q, but drivers run as %q, because Mesos keeps the user that the framework first "+
			"registered with; choose their user with %s on all nodes", n.cfg.User, *frameworkUser, key.Name)}
	}
	return nil
}

// watchFrameworkUser asks Mesos for the framework's user after each subscription, until ctx is done. Only Mesos knows
// that user: it silently ignores the user in a later subscription, unless a new master has forgotten the framework.
func (n *Node) watchFrameworkUser(ctx context.Context) {
	var checked fsm.Framework // the subscription for which the user is known
	backoff := retry.Backoff{Min: time.Second, Max: time.Minute}
	for retry.Tick(ctx, announceInterval/2) {
		fw := n.state.Framework()
		if fw.State != fsm.FrameworkSubscribed || (fw.SinceMs == checked.SinceMs && fw.Master == checked.Master) {
			continue
		}
		if err := n.readFrameworkUser(ctx, fw.ID); err != nil {
			n.cfg.Logger.Debug("cannot find out which user drivers run as", "error", err)
			backoff.Wait(ctx)
			continue
		}
		checked = fw
		backoff.Reset()
	}
}

// readFrameworkUser asks the leading master about the framework, and updates n.frameworkUser and n.frameworkHidden.
func (n *Node) readFrameworkUser(ctx context.Context, id string) error {
	master, err := n.master().Leader()
	if err != nil {
		return err
	}
	m := mesosapi.Master{URL: master, Call: func(ctx context.Context, master, path string, body []byte, into any) error {
		err := n.master().Call(ctx, master+path, body, into)
		// Any error other than a network error means that the master has responded, but does not show the framework.
		if err != nil && !errors.As(err, new(net.Error)) {
			return mesosapi.ErrFrameworkHidden
		}
		return err
	}}
	f, err := mesosapi.FindFramework(ctx, id, m.FromList, m.FromDetails)
	n.frameworkHidden.Store(err == nil && f.ID == "")
	if f.ID == "" {
		return cmp.Or(err, mesosapi.ErrFrameworkHidden)
	}
	n.frameworkUser.Store(&f.User)
	return nil
}
