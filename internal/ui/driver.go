package ui

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file builds the page of one driver. It has every field of Spark's page, under Spark's names, and adds the
// history of the driver's attempts.

// defaultAttempts is how many of the latest attempts the page shows, unless the visitor asks for all of them.
const defaultAttempts = 10

// driverBody is the body of the page of one driver. Its tables are lists of fields, so one template prints them all.
type driverBody struct {
	ID, Name  string
	State     fsm.DriverState
	Meaning   string // what State means; see stateMeanings
	Reason    string
	Stderr    string // the excerpt that explains the latest failure
	Wait      string // what a driver is waiting for
	Needs     string // the resources that a waiting driver needs, as a sentence
	IsOutcome bool   // its record has been deleted, so the page has only the summary
	Action    *action
	Related   []field // its schedule or named run, the driver that it repeats, and its own resubmission
	NextRetry timestamp
	Next      uint32 // number of the next attempt, starting at 1

	WebUIURL, HistoryURL string

	Attempts    []attemptRow // latest first
	AllAttempts string       // link to all attempts, if only some are shown
	Total       uint32       // number of attempts so far
	Forgotten   uint32       // number of attempts that are no longer kept
	Output      outputLinks

	Launched    []field
	LastStatus  []field
	Retry       []field
	RetryStatus []field
	Properties  []field
	Command     []field
	Environment []field
	Scheduler   []field // the Spark properties
	Undecoded   string  // why the command is not shown
}

// attemptRow is one attempt in a driver's history.
type attemptRow struct {
	Number           uint32 // starting at 1
	Host, Agent      string // Agent is a link
	Launched         timestamp
	Took             string // how long it ran, or has been running
	Outcome          string // short, for the badge
	Why              string // the reason for its failure, in one line
	Fields           []field
	History, Sandbox string // links; empty if not available
	Staged, Ran      bar    // from its launch to its start, and from its start to its end
}

// driverPage builds the page of the driver whose ID is in the path or in the parameter "id".
func (pr *pageRequest) driverPage() (any, error) {
	id := cmp.Or(pr.req.PathValue("id"), pr.req.URL.Query().Get("id"))
	if id == "" {
		return nil, &pageError{Status: http.StatusBadRequest, Text: "Missing id parameter",
			Hint: "The address of a driver's page is driver?id=SUBMISSION-ID.", Link: "./", LinkTo: "Back to Drivers"}
	}
	d, found := pr.view.Driver(id)
	if !found {
		d, found = pr.view.Outcome(id)
	}
	if !found {
		return nil, &pageError{Status: http.StatusNotFound, Text: "Cannot find driver " + wording.Truncate(id),
			Hint: "It was never accepted, this node has not applied it yet, or it ended so long ago that it is no longer kept " +
				"(spark.mesos.dispatcher.retainedDays).",
			Link: pr.listLink("drivers"), LinkTo: "Back to Drivers"}
	}
	d = query.RedactedDriver(d)
	name := pr.nameOf(d)
	pr.title = fmt.Sprintf("%s %s – Details for Job %s", d.State, name, d.ID)
	pr.subject = d.ID
	body := &driverBody{
		ID: d.ID, Name: name, State: d.State, Meaning: stateMeanings[d.State], Reason: query.Reason(d), Total: d.NextAttempt,
		Next:      d.NextAttempt + 1,
		Forgotten: d.AttemptsForgotten, IsOutcome: d.IsOutcome,
		Output: pr.outputLinks("v1/drivers/" + url.PathEscape(d.ID)),
	}
	if a := d.Current(); a != nil {
		body.Output.Attempt = a.Number + 1
		body.Output.Ended = a.EndedMs != 0 || d.FinishedMs != 0
	}
	// The reason for a kill at a time limit is the dispatcher's own sentence, with a duration in it. Other reasons may
	// quote Mesos or the driver's output, which restyle must not alter.
	if d.TimedOut {
		body.Reason = restyle(body.Reason)
	}
	if missing := query.DescribeMissingFile(pr.view, d.User, d.Spec, d.Files); missing != "" && !d.State.Terminal() {
		body.Reason = missing
	}
	if d.NotBeforeMs > pr.cfg.Clock().UnixMilli() {
		body.NextRetry = pr.timeAt(d.NotBeforeMs)
	}
	body.Action = pr.driverAction(d)
	body.Related = slices.Concat(pr.scheduledRunFields(d), pr.namedRunFields(d), pr.relatedDrivers(d))
	desc, err := pr.source.Description(d)
	if err != nil {
		// The record itself is intact: show it, and explain what is missing.
		body.Undecoded, desc = err.Error(), &launch.Description{}
	}
	body.WebUIURL, body.HistoryURL = query.DriverLinks(pr.view, d, desc.Property, pr.cfg.HistoryServerURL)
	// A link that contains a secret would be useless once redacted, so leave it out.
	if desc.WithoutSecrets(pr.source.Redaction(), body.WebUIURL) != body.WebUIURL {
		body.WebUIURL = ""
	}
	body.Wait, body.Needs = pr.describeWait(d, desc)
	attempts, allLink := pr.shownAttempts(d)
	body.Attempts, body.AllAttempts = pr.attemptRows(d, attempts), allLink
	body.Stderr = latestStderr(attempts)
	body.Launched, body.LastStatus = pr.launchedFields(d)
	body.Retry, body.RetryStatus = pr.retryFields(d)
	body.Properties = pr.propertyFields(d, desc)
	if body.Undecoded == "" {
		body.Command, body.Environment, body.Scheduler = pr.commandFields(d, desc, true /* withJavaOptions */)
	}
	return body, nil
}

// scheduledRunFields returns the schedule that d is a run of, with a link if it still exists.
func (pr *pageRequest) scheduledRunFields(d *fsm.Driver) []field {
	if d.Run.Schedule == "" {
		return nil
	}
	f := field{Name: "Run of schedule", Value: d.Run.Schedule}
	if _, found := pr.view.Schedule(d.Run.Schedule); found {
		f.Link = pr.itemLink("schedule", d.Run.Schedule)
	}
	return []field{f}
}

// namedRunFields returns the name of d's run, with a link to all drivers of that name, and the generation.
func (pr *pageRequest) namedRunFields(d *fsm.Driver) (fields []field) {
	name, generation := query.NamedRun(d)
	if name != "" {
		fields = append(fields, field{Name: "Run name", Value: name, Link: pr.root() + "drivers?runName=" + url.QueryEscape(name)})
	}
	if generation != "" {
		fields = append(fields, field{Name: "Run generation", Value: generation})
	}
	return fields
}

// relatedDrivers returns the driver that d repeats and the one that repeats d, with links if they are still kept.
func (pr *pageRequest) relatedDrivers(d *fsm.Driver) (related []field) {
	for _, p := range []field{{Name: "Resubmission of", Value: d.ResubmissionOf}, {Name: "Resubmitted as", Value: d.ResubmittedAs}} {
		if p.Value == "" {
			continue
		}
		if other, found := pr.view.Driver(p.Value); found {
			p.Link = pr.root() + "driver?id=" + url.QueryEscape(other.ID)
			p.Value = other.ID + " (" + string(other.State) + ")"
		}
		related = append(related, p)
	}
	return related
}

// describeWait asks the leader what the driver is waiting for. needs says in a sentence what the driver needs to be launched.
func (pr *pageRequest) describeWait(d *fsm.Driver, desc *launch.Description) (reason, needs string) {
	p := pr.source.Waiting(pr.req.Context(), d)
	if p == nil {
		return "", ""
	}
	if d.State == fsm.DriverRunning { // it is waiting for executors
		return restyle(p.Reason), ""
	}
	needs = "It needs " + driverResources(d) + " on one agent"
	if desc.GPUs > 0 {
		needs += ", " + strconv.FormatInt(desc.GPUs, 10) + " gpus"
	}
	if desc.Constraints != "" {
		needs += ", with " + query.Redact(desc.WithoutSecrets(pr.source.Redaction(), desc.Constraints))
	}
	return restyle(p.Reason), needs + "."
}

// shownAttempts returns the attempts that the page shows, oldest first, and a link to all attempts if some are left out.
func (pr *pageRequest) shownAttempts(d *fsm.Driver) (shown []*fsm.Attempt, allLink string) {
	if len(d.Attempts) > defaultAttempts && pr.req.URL.Query().Get("attempts") != "all" {
		return d.Attempts[len(d.Attempts)-defaultAttempts:], pr.linkWith("attempts", "all")
	}
	return d.Attempts, ""
}

// latestStderr returns the redacted excerpt of the latest failure that has one.
func latestStderr(attempts []*fsm.Attempt) (stderr string) {
	for _, a := range slices.Backward(attempts) {
		if a.Failure != nil {
			stderr = cmp.Or(stderr, query.Redact(a.Failure.Stderr))
		}
	}
	return stderr
}

// attemptRows returns the rows for the shown attempts of d, latest first. Their bars share one time axis, from the launch of the
// oldest attempt shown to the driver's end, or to now.
func (pr *pageRequest) attemptRows(d *fsm.Driver, shown []*fsm.Attempt) (rows []attemptRow) {
	if len(shown) == 0 {
		return nil
	}
	now := pr.cfg.Clock().UnixMilli()
	begin, end := shown[0].LaunchedMs, cmp.Or(d.FinishedMs, now)
	barFor := func(from, to int64) bar {
		if from == 0 {
			return bar{}
		}
		const fullWidth = 1000 // bars are measured in thousandths of the time from begin to end
		const minWidth = 4     // keeps short attempts visible
		scale := max(end-begin, 1)
		b := bar{(from - begin) * fullWidth / scale, max((to-from)*fullWidth/scale, minWidth)}
		latestStart := fullWidth - b.Length // a widened bar must not stick out at the right
		b.From = max(min(b.From, latestStart), 0)
		return b
	}
	for _, a := range slices.Backward(shown) {
		until := a.EndedMs
		if until == 0 && a == d.Current() {
			until = now
		}
		row := pr.attemptRow(a)
		switch {
		case a.EndedMs != 0 && a.StartedMs != 0:
			row.Took = "ran for " + formatSpan(a.StartedMs, a.EndedMs)
		case a.EndedMs == 0 && a.StartedMs != 0 && a == d.Current() && d.State.Active():
			row.Took = "running for " + formatSpan(a.StartedMs, now)
		}
		row.Staged = barFor(a.LaunchedMs, cmp.Or(a.StartedMs, until))
		row.Ran = barFor(a.StartedMs, until)
		rows = append(rows, row)
	}
	return rows
}

// attemptRow returns the parts of a row that depend only on the attempt itself.
func (pr *pageRequest) attemptRow(a *fsm.Attempt) attemptRow {
	row := attemptRow{
		Number: a.Number + 1, Host: cmp.Or(a.AgentHost, a.AgentID), Agent: pr.agentLink(a.AgentID),
		Launched: pr.timeAt(a.LaunchedMs), Outcome: attemptOutcome(a),
		History: pr.historyLink(a), Sandbox: pr.sandboxLink(a, pr.view.Framework().ID),
		Fields: []field{
			{Name: "Started", At: pr.timeAt(a.StartedMs)}, {Name: "Ended", At: pr.timeAt(a.EndedMs)},
			{Name: "Mesos Agent ID", Value: a.AgentID}, {Name: "Mesos Task ID", Value: a.TaskID},
			{Name: "Framework ID", Value: a.FrameworkID}, {Name: "Status", Value: pr.stateText(a.Last)},
		},
	}
	for _, app := range query.Applications(pr.view, a) {
		row.Fields = append(row.Fields, field{Name: "Application", Value: app.ID, Link: pr.root() + "app?id=" + url.QueryEscape(app.ID)})
	}
	switch {
	case a.Dropped && a.StartedMs == 0 && !taskfault.LaunchFailed(a.Last, false /* started */):
		row.Why = "Mesos did not start it."
	case a.EndedMs != 0 && a.Last != nil && fsm.TaskState(a.Last.State) != fsmpb.TaskFinished:
		row.Why = query.AttemptFailure(a)
	}
	return row
}

// attemptOutcome returns the text of an attempt's badge, which is normally its task state without the prefix TASK_.
func attemptOutcome(a *fsm.Attempt) string {
	switch {
	case a.Dropped:
		return "DROPPED"
	case a.Last == nil:
		return "LAUNCHING"
	}
	return strings.TrimPrefix(query.Status(a.Last).State, "TASK_")
}

// launchedFields returns the table "Launched state", which describes the latest attempt, and that of its last status.
func (pr *pageRequest) launchedFields(d *fsm.Driver) (launched, status []field) {
	a := d.Current()
	if a == nil {
		return nil, nil
	}
	agent := a.AgentID
	if a.AgentHost != "" {
		agent += " (" + a.AgentHost + ")"
	}
	return []field{
		{Name: "Mesos Agent ID", Value: agent, Link: pr.agentLink(a.AgentID)},
		{Name: "Mesos Task ID", Value: a.TaskID},
		{Name: "Launch Time", At: pr.timeAt(a.LaunchedMs)},
		{Name: "Finish Time", At: pr.timeAt(a.EndedMs)},
	}, pr.statusFields(a.Last)
}

// retryFields returns the table "Retry state", and that of the status that led to the retry, if the driver has been
// retried or is about to be.
func (pr *pageRequest) retryFields(d *fsm.Driver) (retry, status []field) {
	if d.State != fsm.DriverRetrying && d.Retries == 0 {
		return nil, nil
	}
	return []field{
		{Name: "Next retry time", At: pr.timeAt(d.NotBeforeMs)},
		{Name: "Retry count", Value: strconv.Itoa(int(d.Retries))},
		{Name: "Pause", Value: formatSpan(0, 1000*int64(d.WaitSeconds))},
	}, pr.statusFields(lastEndedStatus(d))
}

// propertyFields returns the table "Driver properties".
func (pr *pageRequest) propertyFields(d *fsm.Driver, desc *launch.Description) []field {
	mem := formatMemory(float64(d.MemMiB))
	if desc.MemoryMiB > 0 && desc.OverheadMiB > 0 {
		mem += fmt.Sprintf(" (heap %s + overhead %s)", formatMemory(float64(desc.MemoryMiB)), formatMemory(float64(desc.OverheadMiB)))
	}
	fields := []field{
		{Name: "Name", Value: d.Name},
		{Name: "Id", Value: d.ID},
		{Name: "Cores", Value: formatDouble(d.Cores)},
		{Name: "Memory", Value: mem},
		{Name: "Queue", Value: query.Queue(d), Link: pr.driversLink("queue", query.Queue(d))},
		{Name: "Priority", Value: formatDouble(d.Priority)},
		{Name: "Submitted", At: pr.timeAt(d.SubmittedMs)},
		{Name: "Last change", At: pr.timeAt(d.ChangedMs)},
		{Name: "Finished", At: pr.timeAt(d.FinishedMs)},
		{Name: "Supervise", Value: strconv.FormatBool(d.Supervise)},
	}
	add := func(name, value string) {
		if value != "" {
			fields = append(fields, field{Name: name, Value: value})
		}
	}
	if a := d.Current(); a != nil && d.IsOutcome {
		add("Last agent", cmp.Or(a.AgentHost, a.AgentID))
		add("Labels", query.JoinLabels(query.Labels(d, nil)))
	}
	if len(d.Attempts) > 0 && (!d.IsOutcome || d.OwnCost != nil) {
		add("Cost", query.Cost(pr.view, d, pr.cfg.Clock()).String())
	}
	if d.Supervise {
		add("Retry limit", pr.retryLimit(d))
	}
	if d.User != "" {
		fields = append(fields, field{Name: "Submitted by", Value: d.User, Link: pr.driversLink("user", d.User)})
	}
	add("Constraints", query.Redact(desc.WithoutSecrets(pr.source.Redaction(), desc.Constraints)))
	if desc.GPUs > 0 {
		add("GPUs", strconv.FormatInt(desc.GPUs, 10))
	}
	if len(desc.Ports) > 0 {
		add("Ports", strings.Trim(fmt.Sprint(desc.Ports), "[]"))
	}
	add("Client Spark version", desc.WithoutSecrets(pr.source.Redaction(), desc.ClientSparkVersion))
	return fields
}

// retryLimit formats the driver's own limit of retries, or the cluster's if the driver sets none.
func (pr *pageRequest) retryLimit(d *fsm.Driver) string {
	limit := cmp.Or(d.MaxRetries, pr.view.Policy().MaxRetries)
	if limit <= 0 {
		return "none"
	}
	return strconv.Itoa(int(limit))
}

// commandFields returns the tables of the driver's command, environment and Spark properties, with their secrets redacted.
func (pr *pageRequest) commandFields(d *fsm.Driver, desc *launch.Description, withJavaOptions bool) (command, env, conf []field) {
	shown := desc.DisplayFor(pr.source.Redaction(), pr.callerOf(pr.req).SeesVariables(d.User))
	add := func(name, value string, present bool) {
		if present {
			command = append(command, field{Name: name, Value: value})
		}
	}
	add("Main class", d.MainClass, true)
	add("Shell command", shown.Command, desc.Command != "")
	add("Application resource", shown.AppResource, desc.AppResource != "")
	add("Arguments", strings.Join(shown.Args, " "), true)
	add("Class path entries", strings.Join(shown.ClassPath, " "), true)
	add("Java options", strings.Join(shown.JavaOptions, " "), withJavaOptions)
	add("Library path entries", strings.Join(shown.LibraryPath, " "), true)
	return command, toFields(shown.Environment), toFields(shown.Properties)
}

// toFields converts environment variables or Spark properties to the rows of a table.
func toFields(in []launch.KV) []field {
	out := make([]field, 0, len(in))
	for _, kv := range in {
		out = append(out, field{Name: kv.Key, Value: kv.Value})
	}
	return out
}

// stateText returns Spark's description of a task status: State, followed by those of Message, Healthy, Source, Reason
// and Time that are set. Unlike Spark, which prints seconds since 1970 in scientific notation, it formats the time as a
// date.
func (p *Pages) stateText(st *fsm.Status) string {
	var parts []string
	for _, f := range p.sparkStatusFields(st) {
		parts = append(parts, f.Name+": "+f.Value+f.At.Text)
	}
	return strings.Join(parts, ", ")
}

// sparkStatusFields returns the fields of a status that Spark shows, in its order.
func (p *Pages) sparkStatusFields(st *fsm.Status) []field {
	if st == nil {
		return nil
	}
	shown := query.Status(st)
	fields := appendIfSet([]field{{Name: "State", Value: shown.State}}, "Message", shown.Message)
	if st.HasHealthy {
		fields = appendIfSet(fields, "Healthy", strconv.FormatBool(st.Healthy))
	}
	fields = appendIfSet(fields, "Source", shown.Source)
	fields = appendIfSet(fields, "Reason", shown.Reason)
	if shown.At != nil {
		fields = append(fields, field{Name: "Time", At: p.timeAt(shown.At.UnixMilli())})
	}
	return fields
}

// statusFields returns all fields of a status, which may be nil.
func (p *Pages) statusFields(st *fsm.Status) []field {
	fields := appendIfSet(p.sparkStatusFields(st), "Task ID", st.GetTaskId())
	fields = appendIfSet(fields, "Agent ID", st.GetAgentId())
	fields = appendIfSet(fields, "Executor ID", st.GetExecutorId())
	return appendIfSet(fields, "UUID", hex.EncodeToString(st.GetUuid()))
}

// appendIfSet appends a field unless its value is empty.
func appendIfSet(fields []field, name, value string) []field {
	if value == "" {
		return fields
	}
	return append(fields, field{Name: name, Value: value})
}

// stateMeanings describes each state of a driver in one sentence.
var stateMeanings = map[fsm.DriverState]string{
	fsm.DriverQueued:    "Accepted and stored on a majority of the nodes; waiting for a suitable offer from Mesos.",
	fsm.DriverLaunching: "The launch is committed and sent to Mesos; no status has arrived yet.",
	fsm.DriverRunning:   "Mesos has reported that the current attempt is running.",
	fsm.DriverKilling:   "A kill is committed; it is repeated until the task has ended.",
	fsm.DriverRetrying:  "The last attempt failed; the next one starts after a pause.",
	fsm.DriverFinished:  "The driver ended successfully.",
	fsm.DriverFailed:    "The driver failed and will not be retried.",
	fsm.DriverKilled:    "The driver was killed: by its owner, an operator, a time limit, its schedule or Mesos.",
	fsm.DriverLost:      "The task or its agent is gone, and the driver will not be retried.",
	fsm.DriverError:     "Mesos or the dispatcher could not run this driver.",
}

// lastEndedStatus returns the final status of the latest attempt that has ended, or nil. It skips an attempt in
// progress, whose status is not the failure that caused the retry.
func lastEndedStatus(d *fsm.Driver) *fsm.Status {
	for _, a := range slices.Backward(d.Attempts) {
		if a.EndedMs != 0 && a.Last != nil {
			return a.Last
		}
	}
	return nil
}
