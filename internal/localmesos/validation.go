package localmesos

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// This file has the checks that Mesos applies to calls, frameworks, offers, tasks and executors. The errors reach
// schedulers and executors, so they have Mesos' own wording, including its capitals and punctuation. The methods of
// Mesos expect Mesos.mu to be held.

// validateCall mirrors Mesos' validation::scheduler::call::validate. principal is the authenticated one, or empty. The
// handlers rely on it for the presence of the fields that missingField checks.
func validateCall(call *scheduler.Call, principal string) error {
	if missing := missingField(call); missing != "" {
		return badRequest("Failed to validate scheduler::Call: Expecting '%s' to be present", missing)
	}
	if call.Type == scheduler.Call_ACKNOWLEDGE {
		if id, err := uuid.FromBytes(call.Acknowledge.UUID); err != nil || id.Version() < 1 || id.Version() > 5 {
			return badRequest("Failed to validate scheduler::Call: Not a valid UUID")
		}
	}
	if call.Type != scheduler.Call_SUBSCRIBE {
		return nil
	}
	info := call.Subscribe.FrameworkInfo
	if info.GetID().GetValue() != call.GetFrameworkID().GetValue() {
		return badRequest("Failed to validate scheduler::Call: 'framework_id' differs from 'subscribe.framework_info.id'")
	}
	if principal != "" && info.Principal != nil && info.GetPrincipal() != principal {
		return badRequest(
			"Failed to validate scheduler::Call: Authenticated principal '%s' does not match principal '%s' set in `FrameworkInfo`",
			principal, info.GetPrincipal())
	}
	return nil
}

// missingField returns the name of a field that the call requires but lacks, or "".
func missingField(c *scheduler.Call) string {
	present := true
	switch c.Type {
	case scheduler.Call_UNKNOWN:
		return "type"
	case scheduler.Call_SUBSCRIBE:
		if c.Subscribe == nil {
			return "subscribe"
		}
		if c.Subscribe.FrameworkInfo == nil {
			return "subscribe.framework_info"
		}
		return ""
	case scheduler.Call_ACCEPT:
		present = c.Accept != nil
	case scheduler.Call_DECLINE:
		present = c.Decline != nil
	case scheduler.Call_KILL:
		present = c.Kill != nil
	case scheduler.Call_SHUTDOWN:
		present = c.Shutdown != nil
	case scheduler.Call_ACKNOWLEDGE:
		present = c.Acknowledge != nil
	case scheduler.Call_RECONCILE:
		present = c.Reconcile != nil
	case scheduler.Call_MESSAGE:
		present = c.Message != nil
	case scheduler.Call_UPDATE_FRAMEWORK:
		present = c.UpdateFramework != nil
	}
	if c.GetFrameworkID() == nil {
		return "framework_id"
	}
	if !present {
		return strings.ToLower(c.Type.String())
	}
	return ""
}

// validateFramework checks the roles, the ID and the failover timeout of a FrameworkInfo. It rejects the ID of a
// framework that this master has removed.
func (m *Mesos) validateFramework(info *mesos.FrameworkInfo) error {
	multiRole := hasCapability(info, mesos.FrameworkInfo_Capability_MULTI_ROLE)
	switch {
	case multiRole && info.Role != nil:
		return fmt.Errorf("'FrameworkInfo.role' must not be set when the framework is MULTI_ROLE capable")
	case !multiRole && len(info.Roles) > 0:
		return fmt.Errorf("'FrameworkInfo.roles' must not be set when the framework is not MULTI_ROLE capable")
	case !multiRole:
		if err := validateRole(info.GetRole()); err != nil {
			return fmt.Errorf("'FrameworkInfo.role' is not a valid role: %w", err)
		}
	}
	for i, role := range info.Roles {
		if slices.Contains(info.Roles[:i], role) {
			return fmt.Errorf("'FrameworkInfo.roles' contains duplicate items: { %s }", role)
		}
		if err := validateRole(role); err != nil {
			return fmt.Errorf("'FrameworkInfo.roles' contains invalid role: %w", err)
		}
	}
	if id := info.GetID().GetValue(); id != "" {
		if err := validateID(id); err != nil {
			return fmt.Errorf("Framework ID is invalid: %w", err)
		}
		if m.master.completed[id] != nil {
			return fmt.Errorf("Framework has been removed")
		}
	}
	if t := info.GetFailoverTimeout(); !(math.Abs(t) < maxSeconds) { // negated, so that NaN is invalid too
		return fmt.Errorf("The framework failover_timeout (%v) is invalid", t)
	}
	return nil
}

// validateUpdate returns an error if an immutable field of the FrameworkInfo has changed.
func validateUpdate(old, info *mesos.FrameworkInfo) error {
	switch {
	case old.GetPrincipal() != info.GetPrincipal():
		return fmt.Errorf("Changing framework's principal is not allowed.")
	case old.User != info.User:
		return fmt.Errorf("Updating 'FrameworkInfo.user' is unsupported; attempted to update from '%s' to '%s'", old.User, info.User)
	case old.GetCheckpoint() != info.GetCheckpoint():
		return fmt.Errorf("Updating 'FrameworkInfo.checkpoint' is unsupported; attempted to update from '%t' to '%t'",
			old.GetCheckpoint(), info.GetCheckpoint())
	}
	return nil
}

// validateRole mirrors Mesos' roles::validate.
func validateRole(role string) error {
	switch {
	case role == unreserved:
		return nil
	case strings.HasPrefix(role, "/"):
		return fmt.Errorf("Role '%s' cannot start with a slash", role)
	case strings.HasSuffix(role, "/"):
		return fmt.Errorf("Role '%s' cannot end with a slash", role)
	case strings.Contains(role, "//"):
		return fmt.Errorf("Role '%s' cannot contain two adjacent slashes", role)
	case role == "":
		return fmt.Errorf("Role names cannot be the empty string")
	}
	for part := range strings.SplitSeq(role, "/") {
		switch {
		case part == "." || part == ".." || part == "*":
			return fmt.Errorf("Role '%s' cannot include '%s' as a component", role, part)
		case strings.HasPrefix(part, "-"):
			return fmt.Errorf("Role component '%s' is invalid because it starts with a dash", part)
		case strings.ContainsFunc(part, func(r rune) bool { return unicode.IsSpace(r) || r == '\b' || r == 0x7f }):
			return fmt.Errorf("Role component '%s' is invalid because it contains backspace or whitespace", part)
		}
	}
	return nil
}

// validateID mirrors Mesos' common::validation::validateID.
func validateID(id string) error {
	switch {
	case id == "":
		return fmt.Errorf("ID must not be empty")
	case len(id) > 255:
		return fmt.Errorf("ID must not be greater than 255 characters")
	case id == "." || id == "..":
		return fmt.Errorf("'%s' is disallowed", id)
	case strings.ContainsFunc(id, func(r rune) bool { return r < 0x20 || r == 0x7f || r == '/' || r == '\\' }):
		return fmt.Errorf("'%s' contains invalid characters", id)
	}
	return nil
}

// validateOffers mirrors Mesos' validation::offer::validate. It returns the offers, of which there is at least one.
// They all belong to f, and have the same role and agent.
func (m *Mesos) validateOffers(f *framework, ids []mesos.OfferID) (offers []*offer, err error) {
	if len(ids) == 0 {
		return nil, fmt.Errorf("No offers specified")
	}
	for i, id := range ids {
		if slices.Contains(ids[:i], id) {
			return nil, fmt.Errorf("Duplicate offer %s in offer list", id.Value)
		}
	}
	for _, id := range ids {
		o := m.master.offers[id.Value]
		if o == nil {
			return nil, fmt.Errorf("Offer %s is no longer valid", id.Value)
		}
		offers = append(offers, o)
	}
	for _, o := range offers {
		switch first := offers[0]; {
		case o.framework != f:
			return nil, fmt.Errorf("Offer %s has invalid framework %s while framework %s is expected", o.id, o.framework.id, f.id)
		case o.role != first.role:
			return nil, fmt.Errorf("Aggregated offers must be allocated to the same role. Offer %s uses role '%s but another is using role '%s",
				o.id, o.role, first.role)
		case o.agent != first.agent:
			return nil, fmt.Errorf("Aggregated offers must belong to one single agent. Offer %s uses agent %s and agent %s",
				o.id, o.agent.id, first.agent.id)
		}
	}
	return offers, nil
}

// validateTask mirrors Mesos' validation::task::validate. offered is what is left of the offers. It returns what the
// task takes from that.
func (m *Mesos) validateTask(f *framework, a *agent, role string, info *mesos.TaskInfo, offered mesos.Resources) (taskResources, error) {
	if err := m.validateTaskInfo(f, a, info); err != nil {
		return taskResources{}, err
	}
	if err := m.validateExecutor(f, a, info.Executor); err != nil {
		return taskResources{}, err
	}
	return m.validateResources(f, a, role, info, offered)
}

// validateTaskInfo checks the fields of a task other than its executor and the amounts of its resources.
func (m *Mesos) validateTaskInfo(f *framework, a *agent, info *mesos.TaskInfo) error {
	if err := validateID(info.TaskID.Value); err != nil {
		return err
	}
	id := info.TaskID.Value
	switch {
	case f.tasks[id] != nil:
		return fmt.Errorf("Task has duplicate ID: %s", id)
	case f.unreachable[id] != nil:
		return fmt.Errorf("Task reuses the ID of an unreachable task: %s", id)
	case info.AgentID.Value != a.id:
		return fmt.Errorf("Task uses invalid agent %s while agent %s is expected", info.AgentID.Value, a.id)
	case (info.Command == nil) == (info.Executor == nil):
		return fmt.Errorf("Task should have at least one (but not both) of CommandInfo or ExecutorInfo present")
	case info.GetKillPolicy().GetGracePeriod().GetNanoseconds() < 0:
		return fmt.Errorf("Task's 'kill_policy.grace_period' must be non-negative")
	case info.GetMaxCompletionTime().GetNanoseconds() < 0:
		return fmt.Errorf("Task's `max_completion_time` must be non-negative")
	case len(info.Resources) == 0:
		return fmt.Errorf("Task uses no resources")
	}
	return nil
}

// validateExecutor mirrors Mesos' validation::executor::validate, and what validation::task adds to it. It fills in the
// framework ID if that is missing. e is nil for a command task.
func (m *Mesos) validateExecutor(f *framework, a *agent, e *mesos.ExecutorInfo) error {
	if e == nil {
		return nil
	}
	if e.FrameworkID == nil {
		e.FrameworkID = &mesos.FrameworkID{Value: f.id}
	}
	switch {
	case e.Type == mesos.ExecutorInfo_DEFAULT && e.Command != nil:
		return fmt.Errorf("'ExecutorInfo.command' must not be set for 'DEFAULT' executor")
	case e.Type == mesos.ExecutorInfo_CUSTOM && e.Command == nil:
		return fmt.Errorf("'ExecutorInfo.command' must be set for 'CUSTOM' executor")
	}
	if err := validateID(e.ExecutorID.Value); err != nil {
		return err
	}
	switch {
	case e.GetShutdownGracePeriod().GetNanoseconds() < 0:
		return fmt.Errorf("ExecutorInfo's 'shutdown_grace_period' must be non-negative")
	case e.FrameworkID.Value != f.id:
		return fmt.Errorf("ExecutorInfo has an invalid FrameworkID (Actual: %s vs Expected: %s)", e.FrameworkID.Value, f.id)
	}
	if known := a.knownExecutors[executorKey{f.id, e.ExecutorID.Value}]; known != nil && !sameExecutor(known.info, e) {
		const rule = "------------------------------------------------------------\n"
		return fmt.Errorf("ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID.\n%sExisting ExecutorInfo:\n%s\n%sExecutorInfo:\n%s\n%s",
			rule, known.info, rule, e, rule)
	}
	switch {
	case e.Type != mesos.ExecutorInfo_UNKNOWN && e.Type != mesos.ExecutorInfo_CUSTOM:
		return fmt.Errorf("'ExecutorInfo.type' must be 'CUSTOM'")
	case e.Command == nil:
		return fmt.Errorf("'ExecutorInfo.command' must be set")
	}
	return nil
}

// sameExecutor reports whether x and y describe the same executor. It compares resources as quantities; their order and
// allocation info do not matter.
func sameExecutor(x, y *mesos.ExecutorInfo) bool {
	a, err1 := fromFramework(x.Resources)
	b, err2 := fromFramework(y.Resources)
	if err1 != nil || err2 != nil || !contains(a, b) || !contains(b, a) {
		return false
	}
	p, q := *x, *y
	p.Resources, q.Resources = nil, nil
	return p.Equal(&q)
}

// validateResources checks that offered covers the task, and its executor too unless that is already running. It
// returns both amounts in this package's format.
func (m *Mesos) validateResources(
	f *framework, a *agent, role string, info *mesos.TaskInfo, offered mesos.Resources,
) (needed taskResources, err error) {
	all := slices.Concat(info.Resources, info.GetExecutor().GetResources())
	if needed.task, err = fromFramework(info.Resources); err != nil {
		return needed, err
	}
	if e := info.Executor; e != nil {
		if needed.executor, err = fromFramework(e.Resources); err != nil {
			return needed, fmt.Errorf("Executor uses invalid resources: %w", err)
		}
		if a.knownExecutors[executorKey{f.id, e.ExecutorID.Value}] != nil {
			needed.executor = nil
		}
	}
	for i := range all {
		if r := all[i].GetAllocationInfo().GetRole(); r != "" && r != role {
			return needed, fmt.Errorf(
				"Invalid task resources: The resources have multiple allocation roles ('%s' and '%s') but only one allocation role is allowed",
				r, role)
		}
	}
	if !contains(offered, needed.all()) {
		return needed, fmt.Errorf("Total resources %s required by task and its executor is more than available %s",
			formatResources(needed.all(), role), formatResources(offered, role))
	}
	return needed, nil
}

// validateExecutorCall mirrors Mesos' common::validation::validateExecutorCall.
func validateExecutorCall(c *execproto.Call) error {
	missing := ""
	switch {
	case c.Type == execproto.Call_UNKNOWN:
		missing = "type"
	case c.Type == execproto.Call_SUBSCRIBE && c.Subscribe == nil:
		missing = "subscribe"
	case c.Type == execproto.Call_UPDATE && c.Update == nil:
		missing = "update"
	case c.Type == execproto.Call_MESSAGE && c.Message == nil:
		missing = "message"
	}
	if missing != "" {
		return badRequest("Failed to validate Executor::Call: Expecting '%s' to be present", missing)
	}
	if c.Type == execproto.Call_UPDATE {
		if err := validateStatus(c.ExecutorID.Value, &c.Update.Status); err != nil {
			return badRequest("Failed to validate Executor::Call: %v", err)
		}
	}
	return nil
}

// validateStatus checks a status update that the executor with this ID has sent.
func validateStatus(executorID string, s *mesos.TaskStatus) error {
	switch {
	case len(s.UUID) == 0:
		return fmt.Errorf("Expecting 'uuid' to be present")
	case len(s.UUID) != 16:
		return fmt.Errorf("Not a valid UUID")
	case s.ExecutorID != nil && s.ExecutorID.Value != executorID:
		return fmt.Errorf("ExecutorID in Call: %s does not match ExecutorID in TaskStatus: %s", executorID, s.ExecutorID.Value)
	case s.GetSource() != mesos.SOURCE_EXECUTOR:
		return fmt.Errorf("Received Call from executor %s with invalid source, expecting 'SOURCE_EXECUTOR'", executorID)
	case s.GetState() == mesos.TASK_STAGING:
		return fmt.Errorf("Received TASK_STAGING from executor %s which is not allowed", executorID)
	}
	return nil
}
