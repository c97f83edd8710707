package dispatcher

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
)

// maxQuotaTexts is a little less than the log accepts, because release 0.3.0 cannot restore the longest quotas.
const maxQuotaTexts = 4000

// SetQuota changes the quota of a queue or a user. Fields that the change omits keep their values.
// Errors: *fsm.RefusedError, and errors from the log.
func (s *Service) SetQuota(ctx context.Context, c api.QuotaChange, req Request) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	room := maxQuotaTexts - len(c.Queue) - len(c.User) - len(req.User)
	if len(c.Note) > room {
		return &fsm.RefusedError{Code: fsm.CodeMalformed, Message: fmt.Sprintf("the name and the note can have %d bytes together; shorten the note", maxQuotaTexts)}
	}
	note := redact.Text(s.Redaction(), c.Note) // its readers know only the default pattern
	if len(note) > room {                      // a mark can be longer than the secret
		note = strings.ToValidUTF8(note[:room], "")
	}
	next := &fsm.Quota{Queue: c.Queue, User: c.User, Note: note, ChangedBy: req.User}
	keep := &fsmpb.QuotaFields{
		Running: !take(&next.Running, c.Running), Cores: !take(&next.Cores, c.Cores), Paused: !take(&next.Paused, c.Paused),
		TotalCores: !take(&next.TotalCores, c.TotalCores), TotalMemMib: !take(&next.TotalMemMib, c.TotalMemoryMiB),
	}
	cmd := &fsmpb.SetQuota{
		Quota: next, Keep: keep, ClearAllowedUsers: take(&next.AllowedUsers, c.AllowedUsers), ClearFirm: take(&next.Firm, c.Firm),
		ClearGuaranteedCores: take(&next.GuaranteedCores, c.GuaranteedCores), ClearGuaranteedMemMib: take(&next.GuaranteedMemMib, c.GuaranteedMemoryMiB),
	}
	if err := s.requireQuotaFields(ctx, next); err != nil {
		return err
	}
	v, err := s.View(ctx, Linearizable)
	if err != nil {
		return err
	}
	if s.log.Status().MinVersion >= commandset.SharingSince {
		what, _ := json.Marshal(c) // another change with the same key is another request
		return s.change(ctx, fsm.NumberSetQuota, "set quota "+string(what), req, cmd)
	}
	// Older members can only replace the whole quota.
	old := v.Quota(c.Queue, c.User)
	if keep.Running {
		next.Running = old.GetRunning()
	}
	if keep.Cores {
		next.Cores = old.GetCores()
	}
	if keep.Paused {
		next.Paused, next.Note = old.GetPaused(), old.GetNote()
	}
	return s.do(ctx, fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: next})
}

// requireQuotaFields refuses a quota with a field that some member would drop.
func (s *Service) requireQuotaFields(ctx context.Context, q *fsm.Quota) error {
	switch {
	case q.Firm:
		return s.requireCommandSet(ctx, commandset.FirmSince, "firm guarantees")
	case q.GuaranteedCores != 0 || q.GuaranteedMemMib != 0:
		return s.requireCommandSet(ctx, commandset.GuaranteesSince, "guarantees")
	case len(q.AllowedUsers) > 0:
		return s.requireCommandSet(ctx, commandset.QueueAccessSince, "restricted queues")
	case q.TotalCores != 0 || q.TotalMemMib != 0 || q.User == fsm.AnyUser && (q.Running != 0 || q.Cores != 0 || q.Paused):
		return s.requireCommandSet(ctx, commandset.SharingSince, "total and default limits")
	}
	return nil
}

// checkAccess returns the refusal of a submission whose user may not use its queue. Without a leader, it goes by
// what this node knows.
func (s *Service) checkAccess(ctx context.Context, c *fsmpb.SubmitDriver) error {
	refusal := s.state.View().CheckAccess(c.Queue, c.User)
	if refusal != nil { // the user may just have been allowed
		if v, err := s.View(ctx, Linearizable); err == nil {
			return v.CheckAccess(c.Queue, c.User)
		}
	}
	return refusal
}

// take copies an optional value, and reports whether there is one.
func take[T any](to, from *T) bool {
	if from != nil {
		*to = *from
	}
	return from != nil
}
