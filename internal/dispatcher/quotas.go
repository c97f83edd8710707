package dispatcher

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
)

// maxQuotaTextBytes limits the total length of a quota's name, note and author. It is a little less than the state
// machine accepts, so that later changes of the other fields still fit.
const maxQuotaTextBytes = 4000

// SetQuota changes the quota of a queue or a user. Fields that the change omits keep their values. With c.DryRun, it only
// checks the change. Errors: *fsm.RefusedError, and errors from the log.
func (s *Service) SetQuota(ctx context.Context, c api.QuotaChange, req Request) error {
	if c.DryRun {
		_, err := s.PreviewQuota(ctx, c, req)
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	cmd, err := s.quotaCommand(ctx, c, req)
	if err != nil {
		return err
	}
	// The change is part of the request ID, so a different change with the same key is a different request.
	encoded, _ := json.Marshal(c)
	return s.writeKeyed(ctx, fsmpb.NumberSetQuota, "set quota "+string(encoded), req, cmd)
}

// PreviewQuota returns the state as it would be after SetQuota, or the error that SetQuota would return.
func (s *Service) PreviewQuota(ctx context.Context, c api.QuotaChange, req Request) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	cmd, err := s.quotaCommand(ctx, c, req)
	if err != nil {
		return nil, err
	}
	return s.state.PreviewQuota(cmd)
}

// quotaCommand returns the command for a change, after the checks that the state machine cannot make. It catches up with
// the leader.
func (s *Service) quotaCommand(ctx context.Context, c api.QuotaChange, req Request) (*fsmpb.SetQuota, error) {
	maxNoteBytes := maxQuotaTextBytes - len(c.Queue) - len(c.User) - len(req.User)
	if len(c.Note) > maxNoteBytes {
		return nil, &fsm.RefusedError{Code: fsm.CodeMalformed,
			Message: fmt.Sprintf("the name and the note can have %d bytes together; shorten the note", maxQuotaTextBytes)}
	}
	// Redact the note before it is stored, because those who display it know only the default pattern.
	note := redact.Text(s.Redaction(), c.Note)
	if len(note) > maxNoteBytes { // the mask can be longer than the secret that it replaces
		note = strings.ToValidUTF8(note[:maxNoteBytes], "")
	}
	// The state machine merges the change into the current quota, so concurrent changes of different fields don't undo
	// each other. The command marks omitted fields in two ways. A field that QuotaFields lists keeps its value if its
	// flag in Keep is set. Any other field keeps its value if it is zero in the command and its Clear flag is not set.
	next := &fsm.Quota{Queue: c.Queue, User: c.User, Note: note, ChangedBy: req.User}
	keep := &fsmpb.QuotaFields{
		Running:     !copyIfSet(&next.Running, c.Running),
		Cores:       !copyIfSet(&next.Cores, c.Cores),
		Paused:      !copyIfSet(&next.Paused, c.Paused),
		TotalCores:  !copyIfSet(&next.TotalCores, c.TotalCores),
		TotalMemMib: !copyIfSet(&next.TotalMemMib, c.TotalMemoryMiB),
	}
	cmd := &fsmpb.SetQuota{
		Quota: next, Keep: keep,
		ClearAllowedUsers:     copyIfSet(&next.AllowedUsers, c.AllowedUsers),
		ClearFirm:             copyIfSet(&next.Firm, c.Firm),
		ClearWeight:           copyIfSet(&next.Weight, c.Weight),
		ClearPrivate:          copyIfSet(&next.Private, c.Private),
		ClearTaskUser:         copyIfSet(&next.TaskUser, c.TaskUser),
		ClearStandIn:          copyIfSet(&next.StandIn, c.StandIn),
		ClearGuaranteedCores:  copyIfSet(&next.GuaranteedCores, c.GuaranteedCores),
		ClearGuaranteedMemMib: copyIfSet(&next.GuaranteedMemMib, c.GuaranteedMemoryMiB),
	}
	copyIfSet(&cmd.AddUsers, c.AddUsers)
	copyIfSet(&cmd.RemoveUsers, c.RemoveUsers)
	if err := s.checkQueueUser(next.TaskUser); err != nil {
		return nil, err
	}
	v, err := s.View(ctx, Linearizable)
	if err == nil && next.TaskUser != "" && s.commandSet() < commandset.DockerRulesSince {
		err = checkAppMounts(v)
	}
	return cmd, err
}

// checkQueueUser refuses a Unix user that a queue cannot have with this node's configuration. name may be empty.
func (s *Service) checkQueueUser(name string) error {
	if name == "" {
		return nil
	}
	if s.cfg.CheckQueueUser == nil {
		return &fsm.RefusedError{Code: fsm.CodeConflict, Message: "this program does not support Unix users for queues"}
	}
	if err := s.cfg.CheckQueueUser(name); err != nil {
		return &fsm.RefusedError{Code: fsm.CodeConflict, Message: fmt.Sprintf("a queue cannot have the Unix user %.100q: %v", name, err)}
	}
	if s.cfg.Launch.TaskUser == "" { // the jobs of other queues could then mount anything
		return &fsm.RefusedError{Code: fsm.CodeConflict, Message: "a queue can have a Unix user only if Config.Launch.TaskUser is set"}
	}
	return nil
}

// CheckContainer returns a *launch.InvalidError if d cannot have its container as the Unix user that it would get in v.
func (s *Service) CheckContainer(v *fsm.View, d *launch.Description) error {
	if taskuser.MountKey(d.Property) == "" {
		return nil
	}
	queue, _ := s.queueOf(d)
	_, err := launch.Task(s.cfg.Launch, d, launch.Placement{AgentID: "any", QueueUser: v.Quota(queue, "").GetTaskUser()})
	return err
}

// checkAppMounts refuses to give a queue a Unix user while an application has mounts. A leader from before
// commandset.DockerRulesSince would keep giving it executors that can read that user's files.
func checkAppMounts(v *fsm.View) error {
	for a := range v.Apps {
		var spec struct{ Properties map[string]string }
		if !a.Hosted() || a.Over() || json.Unmarshal(a.Spec, &spec) != nil { // no host runs a malformed one
			continue
		}
		if key := taskuser.MountKey(func(key string) string { return spec.Properties[key] }); key != "" {
			return &fsm.RefusedError{Code: fsm.CodeConflict, Message: fmt.Sprintf(
				"application %s has %s, which could expose the files of a queue's Unix user; stop it and wait for its end", a.ID, key)}
		}
	}
	return nil
}

// checkAccess returns the refusal of a submission whose user may not use its queue, or nil. It is for dry runs; a real
// submission is checked by the state machine. Before refusing, it catches up with the leader, and if there is none, it
// goes by what this node knows.
func (s *Service) checkAccess(ctx context.Context, c *fsmpb.SubmitDriver) error {
	refusal := s.state.View().CheckAccess(c.Queue, c.User)
	if refusal != nil { // the user may just have been allowed
		if v, err := s.View(ctx, Linearizable); err == nil {
			return v.CheckAccess(c.Queue, c.User)
		}
	}
	return refusal
}

// copyIfSet copies *from to *to unless from is nil, and reports whether it did.
func copyIfSet[T any](to, from *T) bool {
	if from != nil {
		*to = *from
	}
	return from != nil
}
