package fsm

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// A queue can have a webhook, which is told of failures. The entry that makes a job fail also adds a Notice to the
// webhook's Waiting batch, so no failover can come between the two. The leader moves notices to the Sending batch, sends
// that, and has it deleted. Every leader therefore repeats the same message until one has delivered it.
//
// Notices need no gate: there are none without a webhook, and the command that sets one needs command set 13.

// Webhook is where the failures of a queue are reported, with those that are not delivered yet. It must not be modified.
// Its Url and Key are secrets.
type Webhook = fsmpb.Webhook

// Notice describes a failure. It never has a job's output or arguments, or a message that might quote them.
type Notice = fsmpb.Notice

// AnyQueue is the name of the webhook for the queues that have none, unless they are private.
const AnyQueue = "*"

// The limits of webhooks. They are part of the log's contract.
const (
	maxWebhooks = 1000
	maxNotices  = 100 // in a batch; further ones are only counted
)

// Webhooks visits the webhooks by queue. SeenBy hides none of them.
func (v *View) Webhooks(visit func(*Webhook) bool) {
	v.records.webhooks.Scan(func(_ string, h *Webhook) bool { return visit(h) })
}

// Webhook returns the webhook with this name, which is that of a queue or AnyQueue.
func (v *View) Webhook(name string) (*Webhook, bool) { return v.records.webhooks.Get(name) }

// WebhookFor returns the webhook that is told of a job in a queue, or nil. queue is empty for an application without one.
func (v *View) WebhookFor(queue string) *Webhook { return v.records.webhookFor(queue) }

func (t *trees) webhookFor(queue string) *Webhook {
	h, found := t.webhooks.Get(cmp.Or(queue, defaultQueue))
	if !found && !t.isPrivate(&JobOwner{Queue: queue}) {
		h, _ = t.webhooks.Get(AnyQueue)
	}
	return h
}

// Sendable returns the notices of h.Sending, without those of other queues that have become private since.
func (v *View) Sendable(h *Webhook) []*Notice {
	return slices.DeleteFunc(slices.Clone(h.Sending.GetNotices()), func(n *Notice) bool {
		return n.Queue != h.Queue && v.records.isPrivate(&JobOwner{Queue: n.Queue})
	})
}

// Notice returns a notice about d. Its id will depend only on the kind and the driver.
func (d *Driver) Notice(kind, cause string) *Notice {
	queue, user := d.queueAndOwner()
	n := &Notice{Kind: kind, Subject: d.ID, Queue: queue, User: user, Cause: cause, KeyMs: d.SubmittedMs}
	if len(d.Name) <= maxName && !specpb.NameHasArguments(d.Spec) {
		n.Name = d.Name
	}
	return n
}

// Notice returns a notice about a. Its id will depend only on the kind and the application.
func (a *App) Notice(kind, cause string) *Notice {
	queue, user := a.queueAndOwner()
	name := a.Summary.GetName() // a.Name may repeat a secret of the specification
	return &Notice{Kind: kind, Subject: a.ID, Name: name, Queue: queue, User: user, Cause: cause, KeyMs: a.RegisteredMs}
}

// InClientMode reports whether a is hosted for a driver that the dispatcher has not launched.
func (a *App) InClientMode() bool { return a.Hosted() && a.Owner.GetTaskId() == "" }

// notifyDriverEnd reports d, which has just ended through e, unless it has succeeded or somebody has asked for its end.
func (t *txn) notifyDriverEnd(d *Driver, e driverEvent) {
	switch {
	case d.Failed() && d.TimedOut:
		t.notify(d.Notice(fsmpb.NoticeDriverFailed, "it reached a time limit"))
	case d.Failed():
		t.notify(d.Notice(fsmpb.NoticeDriverFailed, "it ended as "+string(d.State)))
	case e.name == EventEnded && e.stored.State != DriverKilling && !d.Run.Uncertain:
		t.notify(d.Notice(fsmpb.NoticeDriverFailed, "Mesos killed it"))
	}
}

// notifyAppEnd reports an application that ends although nobody has stopped it. a is its record before that. In cluster
// mode, its driver is reported instead.
func (t *txn) notifyAppEnd(a *App, cause string) {
	if a.InClientMode() && !a.Stopped && a.Framework.State != FrameworkRemoved {
		t.notify(a.Notice(fsmpb.NoticeAppFailed, cause))
	}
}

// notifyRuns reports that count times of s, up to lastMs, get no run.
func (t *txn) notifyRuns(s *Schedule, kind string, count uint64, lastMs int64) {
	queue, user := s.queueAndOwner()
	t.notify(&Notice{Kind: kind, Subject: s.Name, Queue: queue, User: user, Runs: count, KeyMs: lastMs})
}

// notify adds n, which must not be stored yet, to the webhook for its queue, if there is one.
func (t *txn) notify(n *Notice) {
	if h := t.records.webhookFor(n.Queue); h != nil {
		next := copyWebhook(h)
		t.addNotice(next, n)
		t.records.webhooks.Set(h.Queue, next)
	}
}

// addNotice adds n to h, a modifiable copy.
func (t *txn) addNotice(h *Webhook, n *Notice) {
	next := &fsmpb.NoticeBatch{Notices: h.Waiting.GetNotices(), Omitted: h.Waiting.GetOmitted()}
	h.Waiting = next
	if len(next.Notices) >= maxNotices {
		next.Omitted++
		return
	}
	n.TimeMs = t.timeMs
	next.Notices = append(slices.Clip(next.Notices), n)
}

// copyWebhook returns a copy of h that shares its batches and lists. h may be nil.
func copyWebhook(h *Webhook) *Webhook {
	return &Webhook{
		Queue: h.GetQueue(), Url: h.GetUrl(), Key: h.GetKey(), ChangedBy: h.GetChangedBy(), ChangedMs: h.GetChangedMs(),
		Waiting: h.GetWaiting(), Sending: h.GetSending(), Stuck: h.GetStuck(), Problem: h.GetProblem(), FailingMs: h.GetFailingMs(),
	}
}

// applySetWebhook sets a webhook or, without a URL, removes it. A new URL gets the notices that the old one has not taken.
func applySetWebhook(t *txn, c *fsmpb.SetWebhook) *fsmpb.Result {
	old, found := t.records.webhooks.Get(c.Queue)
	switch {
	case c.Queue == "" || len(c.Queue) > maxName || len(c.Url)+len(c.Key)+len(c.User) > maxText:
		return refuse(CodeMalformed, "the name of the queue must have 1 to %d bytes, and the URL less than %d", maxName, maxText)
	case c.Url == "" && !found:
		return refuse(CodeNotFound, "queue '%s' has no webhook; see 'ha-dispatcher queue webhook list'", c.Queue)
	case c.Url == "":
		t.records.webhooks.Delete(c.Queue)
		t.publishEvent(&ClusterEvent{What: fsmpb.JournalWebhookRemoved, Subject: c.Queue, User: c.User})
		return ok()
	case !found && t.records.webhooks.Len() >= maxWebhooks:
		return refuse(CodeConflict, "there are %d webhooks already; remove some first", maxWebhooks)
	}
	next := copyWebhook(old)
	next.Queue = c.Queue
	next.Url, next.Key = c.Url, c.Key
	next.ChangedBy, next.ChangedMs = c.User, t.timeMs
	next.Problem, next.FailingMs = "", 0
	t.records.webhooks.Set(c.Queue, next)
	t.publishEvent(&ClusterEvent{What: fsmpb.JournalWebhookSet, Subject: c.Queue, User: c.User})
	return ok()
}

// applyUpdateWebhook records the leader's progress with a webhook. Each part of the command has no effect if it is repeated.
func applyUpdateWebhook(t *txn, c *fsmpb.UpdateWebhook) *fsmpb.Result {
	old, found := t.records.webhooks.Get(c.Queue)
	if !found {
		return refuse(CodeNotFound, "the webhook has been removed")
	}
	h := copyWebhook(old)
	switch waiting := h.Waiting.GetNotices(); {
	case h.Sending == nil && c.Take > 0 && int(c.Take) < len(waiting):
		h.Sending = &fsmpb.NoticeBatch{Index: t.index, Notices: waiting[:c.Take]}
		h.Waiting = &fsmpb.NoticeBatch{Notices: waiting[c.Take:], Omitted: h.Waiting.Omitted}
	case h.Sending == nil && c.Take > 0 && h.Waiting != nil:
		h.Sending, h.Waiting = &fsmpb.NoticeBatch{Index: t.index, Notices: waiting, Omitted: h.Waiting.Omitted}, nil
	case h.Sending == nil || h.Sending.Index != c.Sent:
	case c.Problem != "":
		h.Problem, h.FailingMs = clip(c.Problem), cmp.Or(h.FailingMs, t.timeMs)
	default:
		h.Sending = nil
		h.Problem, h.FailingMs = "", 0
	}
	if len(c.Stuck)+len(c.Unstuck) > 0 {
		t.updateStuck(h, c)
	}
	t.records.webhooks.Set(h.Queue, h)
	return ok()
}

// updateStuck adds a notice to h, a modifiable copy, for each job of c.Stuck that it has not been told of.
func (t *txn) updateStuck(h *Webhook, c *fsmpb.UpdateWebhook) {
	unstuck := make(map[string]bool, len(c.Unstuck))
	for _, id := range c.Unstuck {
		unstuck[id] = true
	}
	h.Stuck = slices.DeleteFunc(slices.Clone(h.Stuck), func(id string) bool { return unstuck[id] })
	for _, n := range c.Stuck {
		if i, known := slices.BinarySearch(h.Stuck, n.Subject); !known {
			h.Stuck = slices.Insert(h.Stuck, i, n.Subject)
			n.KeyMs = t.timeMs // a job can be stuck more than once
			t.addNotice(h, n)
		}
	}
}
