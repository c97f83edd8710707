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

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// attemptRows is how many attempts a page shows by default; up to a thousand are
// stored.
const attemptRows = 10

// driverBody is the page of one driver. Its tables are lists of fields, so one
// template prints them all.
type driverBody struct {
	ID, Name  string
	State     fsm.DriverState
	Meaning   string
	Reason    string
	Stderr    string // the excerpt that explains the latest failure
	Wait      string // what a driver is waiting for
	Needs     string
	Action    *action
	Related   []pair // the driver that it repeats, and its own resubmission
	NextRetry stamp
	Next      uint32 // number of the next attempt, starting at 1

	WebUIURL, HistoryURL string

	Attempts    []attempt
	AllAttempts string // link to all attempts, if only some are shown
	Total       uint32 // all attempts so far
	Forgotten   uint32
	Output      output

	Launched    []pair
	LastStatus  []pair
	Retry       []pair
	RetryStatus []pair
	Properties  []pair
	Command     []pair
	Environment []pair
	Scheduler   []pair
	Undecoded   string // why the command is not shown
}

type attempt struct {
	Number           uint32 // starting at 1
	Host, Agent      string // Agent is a link
	Launched         stamp
	Took             string
	Outcome          string // short, for the badge
	Why              string // the reason for its failure, in one line
	Fields           []pair
	History, Sandbox string
	Staged, Ran      bar
}

func (v *pageRequest) driver() (any, error) {
	id := v.r.PathValue("id")
	if id == "" {
		id = v.r.URL.Query().Get("id")
	}
	if id == "" {
		return nil, &problem{Status: http.StatusBadRequest, Text: "Missing id parameter",
			Hint: "The address of a driver's page is driver?id=SUBMISSION-ID.", Link: "./", LinkTo: "Back to Drivers"}
	}
	d, found := v.view.Driver(id)
	if !found {
		return nil, &problem{Status: http.StatusNotFound, Text: "Cannot find driver " + wording.Truncate(id),
			Hint: "It was never accepted, this node has not applied it yet, or it ended so long ago that it is no longer kept " +
				"(spark.mesos.retainedDrivers).",
			Link: "./", LinkTo: "Back to Drivers"}
	}
	d = query.RedactedDriver(d)
	name := v.nameOf(d)
	v.title, v.about = fmt.Sprintf("%s %s – Details for Job %s", d.State, name, d.ID), d.ID
	body := &driverBody{
		ID: d.ID, Name: name, State: d.State, Meaning: meaning[d.State], Reason: query.Reason(d), Total: d.NextAttempt,
		Next:      d.NextAttempt + 1,
		Forgotten: d.AttemptsForgotten,
		Output:    v.output("v1/drivers/" + url.PathEscape(d.ID)),
	}
	if d.TimedOut {
		body.Reason = restyled(body.Reason)
	}
	if why := query.MissingFile(v.view, d.User, d.Spec, d.Files); why != "" && !d.State.Terminal() {
		body.Reason = why
	}
	if d.NotBeforeMs > v.cfg.Clock().UnixMilli() {
		body.NextRetry = v.at(d.NotBeforeMs)
	}
	body.Action, body.Related = v.actionFor(d), v.related(d)
	desc, err := v.d.Description(d)
	if err != nil {
		// The record itself is intact: show it, and explain what is missing.
		body.Undecoded, desc = err.Error(), &launch.Description{}
	}
	body.WebUIURL, body.HistoryURL = query.DriverLinks(v.view, d, desc.Property, v.cfg.HistoryServerURL)
	if desc.WithoutSecrets(v.d.Redaction(), body.WebUIURL) != body.WebUIURL {
		body.WebUIURL = ""
	}
	v.waiting(body, d, desc)
	v.attempts(body, d)
	v.launched(body, d)
	v.retry(body, d)
	v.properties(body, d, desc)
	v.command(body, d, desc)
	return body, nil
}

// related returns the driver that d repeats and the one that repeats d, with links if they are still kept.
func (v *pageRequest) related(d *fsm.Driver) (related []pair) {
	for _, p := range []pair{{Name: "Resubmission of", Value: d.ResubmissionOf}, {Name: "Resubmitted as", Value: d.ResubmittedAs}} {
		if p.Value == "" {
			continue
		}
		if other, found := v.view.Driver(p.Value); found {
			p.Link, p.Value = v.root()+"driver?id="+url.QueryEscape(other.ID), other.ID+" ("+string(other.State)+")"
		}
		related = append(related, p)
	}
	return related
}

func (v *pageRequest) waiting(body *driverBody, d *fsm.Driver, desc *launch.Description) {
	p := v.d.Waiting(v.r.Context(), d)
	if p == nil {
		return
	}
	body.Wait = restyled(p.Reason)
	if d.State == fsm.DriverRunning { // it is waiting for executors
		return
	}
	body.Needs = "It needs " + resources(d) + " on one agent"
	if desc.GPUs > 0 {
		body.Needs += ", " + strconv.FormatInt(desc.GPUs, 10) + " gpus"
	}
	if desc.Constraints != "" {
		body.Needs += ", with " + query.Redact(desc.WithoutSecrets(v.d.Redaction(), desc.Constraints))
	}
	body.Needs += "."
}

func (v *pageRequest) attempts(body *driverBody, d *fsm.Driver) {
	kept := d.Attempts
	if len(kept) > attemptRows && v.r.URL.Query().Get("attempts") != "all" {
		kept = kept[len(kept)-attemptRows:]
		body.AllAttempts = v.with("attempts", "all")
	}
	if len(kept) == 0 {
		return
	}
	now := v.cfg.Clock().UnixMilli()
	begin, end := kept[0].LaunchedMs, cmp.Or(d.FinishedMs, now)
	place := func(from, to int64) bar {
		if from == 0 {
			return bar{}
		}
		const minWidth = 4
		scale := max(end-begin, 1)
		b := bar{(from - begin) * 1000 / scale, max((to-from)*1000/scale, minWidth)}
		b.From = max(min(b.From, 1000-b.Length), 0)
		return b
	}
	for _, a := range slices.Backward(kept) {
		until := a.EndedMs
		if until == 0 && a == d.Current() {
			until = now
		}
		row := v.attempt(a)
		switch {
		case a.EndedMs != 0 && a.StartedMs != 0:
			row.Took = "ran for " + span(a.StartedMs, a.EndedMs)
		case a.EndedMs == 0 && a.StartedMs != 0 && a == d.Current() && d.State.Active():
			row.Took = "running for " + span(a.StartedMs, now)
		}
		row.Staged, row.Ran = place(a.LaunchedMs, cmp.Or(a.StartedMs, until)), place(a.StartedMs, until)
		if a.Failure != nil {
			body.Stderr = cmp.Or(body.Stderr, query.Redact(a.Failure.Stderr))
		}
		body.Attempts = append(body.Attempts, row)
	}
}

func (v *pageRequest) attempt(a *fsm.Attempt) attempt {
	row := attempt{
		Number: a.Number + 1, Host: cmp.Or(a.AgentHost, a.AgentID), Agent: v.agentLink(a.AgentID), Launched: v.at(a.LaunchedMs), Outcome: outcome(a),
		History: v.history(a), Sandbox: v.sandbox(a, v.view.Framework().ID),
		Fields: []pair{
			{Name: "Started", At: v.at(a.StartedMs)}, {Name: "Ended", At: v.at(a.EndedMs)}, {Name: "Mesos Agent ID", Value: a.AgentID},
			{Name: "Mesos Task ID", Value: a.TaskID}, {Name: "Framework ID", Value: a.FrameworkID}, {Name: "Status", Value: v.stateText(a.Last)},
		},
	}
	for _, app := range query.Applications(v.view, a) {
		row.Fields = append(row.Fields, pair{Name: "Application", Value: app.ID, Link: v.root() + "app?id=" + url.QueryEscape(app.ID)})
	}
	switch {
	case a.Dropped && a.StartedMs == 0:
		row.Why = "Mesos did not start it."
	case a.EndedMs != 0 && a.Last != nil && fsm.TaskState(a.Last.State) != fsm.TaskFinished:
		row.Why = query.AttemptFailure(a)
	}
	return row
}

// outcome returns the task state of an attempt without its prefix.
func outcome(a *fsm.Attempt) string {
	switch {
	case a.Dropped:
		return "DROPPED"
	case a.Last == nil:
		return "LAUNCHING"
	}
	return strings.TrimPrefix(query.Status(a.Last).State, "TASK_")
}

func (v *pageRequest) launched(body *driverBody, d *fsm.Driver) {
	a := d.Current()
	if a == nil {
		return
	}
	agent := a.AgentID
	if a.AgentHost != "" {
		agent += " (" + a.AgentHost + ")"
	}
	body.Launched = []pair{
		{Name: "Mesos Agent ID", Value: agent, Link: v.agentLink(a.AgentID)},
		{Name: "Mesos Task ID", Value: a.TaskID},
		{Name: "Launch Time", At: v.at(a.LaunchedMs)},
		{Name: "Finish Time", At: v.at(a.EndedMs)},
	}
	body.LastStatus = v.statusFields(a.Last)
}

func (v *pageRequest) retry(body *driverBody, d *fsm.Driver) {
	if d.State != fsm.DriverRetrying && d.Retries == 0 {
		return
	}
	body.RetryStatus = v.statusFields(lastFailed(d))
	body.Retry = []pair{
		{Name: "Next retry time", At: v.at(d.NotBeforeMs)},
		{Name: "Retry count", Value: strconv.Itoa(int(d.Retries))},
		{Name: "Pause", Value: span(0, 1000*int64(d.WaitSeconds))},
	}
}

func (v *pageRequest) properties(body *driverBody, d *fsm.Driver, desc *launch.Description) {
	mem := memory(float64(d.MemMiB))
	if desc.MemoryMiB > 0 && desc.OverheadMiB > 0 {
		mem += fmt.Sprintf(" (heap %s + overhead %s)", memory(float64(desc.MemoryMiB)), memory(float64(desc.OverheadMiB)))
	}
	body.Properties = []pair{
		{Name: "Name", Value: d.Name},
		{Name: "Id", Value: d.ID},
		{Name: "Cores", Value: decimal(d.Cores)},
		{Name: "Memory", Value: mem},
		{Name: "Queue", Value: query.Queue(d), Link: v.driversWith("queue", query.Queue(d))},
		{Name: "Priority", Value: decimal(d.Priority)},
		{Name: "Submitted", At: v.at(d.SubmittedMs)},
		{Name: "Last change", At: v.at(d.ChangedMs)},
		{Name: "Finished", At: v.at(d.FinishedMs)},
		{Name: "Supervise", Value: strconv.FormatBool(d.Supervise)},
	}
	add := func(name, value string) {
		if value != "" {
			body.Properties = append(body.Properties, pair{Name: name, Value: value})
		}
	}
	if len(d.Attempts) > 0 {
		add("Cost", query.Cost(v.view, d, v.cfg.Clock()).String())
	}
	if d.Supervise {
		add("Retry limit", v.retryLimit(d))
	}
	if d.User != "" {
		body.Properties = append(body.Properties, pair{Name: "Submitted by", Value: d.User, Link: v.driversWith("user", d.User)})
	}
	add("Constraints", query.Redact(desc.WithoutSecrets(v.d.Redaction(), desc.Constraints)))
	if desc.GPUs > 0 {
		add("GPUs", strconv.FormatInt(desc.GPUs, 10))
	}
	if len(desc.Ports) > 0 {
		add("Ports", strings.Trim(fmt.Sprint(desc.Ports), "[]"))
	}
	add("Client Spark version", desc.WithoutSecrets(v.d.Redaction(), desc.ClientSparkVersion))
}

func (v *pageRequest) retryLimit(d *fsm.Driver) string {
	limit := d.MaxRetries
	if limit == 0 {
		limit = v.view.Policy().MaxRetries
	}
	if limit <= 0 {
		return "none"
	}
	return strconv.Itoa(int(limit))
}

func (v *pageRequest) command(body *driverBody, d *fsm.Driver, desc *launch.Description) {
	if body.Undecoded != "" {
		return
	}
	shown := desc.Display(v.d.Redaction())
	add := func(name, value string, has bool) {
		if has {
			body.Command = append(body.Command, pair{Name: name, Value: value})
		}
	}
	add("Main class", d.MainClass, true)
	add("Shell command", shown.Command, desc.Command != "")
	add("Application resource", shown.AppResource, desc.AppResource != "")
	add("Arguments", strings.Join(shown.Args, " "), true)
	add("Class path entries", strings.Join(shown.ClassPath, " "), true)
	add("Java options", strings.Join(shown.JavaOptions, " "), true)
	add("Library path entries", strings.Join(shown.LibraryPath, " "), true)
	body.Environment, body.Scheduler = pairs(shown.Environment), pairs(shown.Properties)
}

func pairs(in []launch.KV) []pair {
	out := make([]pair, 0, len(in))
	for _, kv := range in {
		out = append(out, pair{Name: kv.Key, Value: kv.Value})
	}
	return out
}

// stateText is Spark's description of a task status: State, followed by those
// of Message, Healthy, Source, Reason and Time that are set. Spark prints the time
// as seconds since 1970 in scientific notation.
func (p *Pages) stateText(st *fsm.Status) string {
	var said []string
	for _, f := range p.statusFields(st) {
		switch f.Name {
		case "State", "Message", "Healthy", "Source", "Reason", "Time":
			said = append(said, f.Name+": "+f.Value+f.At.Text)
		}
	}
	return strings.Join(said, ", ")
}

// statusFields returns all fields of a status, in Spark's order.
func (p *Pages) statusFields(st *fsm.Status) []pair {
	if st == nil {
		return nil
	}
	shown := query.Status(st)
	fields := []pair{{Name: "State", Value: shown.State}}
	add := func(name, value string) {
		if value != "" {
			fields = append(fields, pair{Name: name, Value: value})
		}
	}
	add("Message", shown.Message)
	if st.HasHealthy {
		add("Healthy", strconv.FormatBool(st.Healthy))
	}
	add("Source", shown.Source)
	add("Reason", shown.Reason)
	if shown.At != nil {
		fields = append(fields, pair{Name: "Time", At: p.at(shown.At.UnixMilli())})
	}
	add("Task ID", st.TaskId)
	add("Agent ID", st.AgentId)
	add("Executor ID", st.ExecutorId)
	add("UUID", hex.EncodeToString(st.Uuid))
	return fields
}

// meaning describes each state of a driver in one sentence.
var meaning = map[fsm.DriverState]string{
	fsm.DriverQueued:    "Accepted and stored on a majority of the nodes; waiting for a suitable offer from Mesos.",
	fsm.DriverLaunching: "The launch is committed and sent to Mesos; no status has arrived yet.",
	fsm.DriverRunning:   "Mesos reports that the current attempt is running.",
	fsm.DriverKilling:   "A kill is committed; it is repeated until the task has ended.",
	fsm.DriverRetrying:  "The last attempt failed; the next one starts after a pause.",
	fsm.DriverFinished:  "The driver ended successfully.",
	fsm.DriverFailed:    "The driver failed and will not be retried.",
	fsm.DriverKilled:    "The driver was killed: by its owner, an operator, a time limit, its schedule or Mesos.",
	fsm.DriverLost:      "The task or its agent is gone, and the driver will not be retried.",
	fsm.DriverError:     "Mesos or the dispatcher could not run this driver.",
}

// lastFailed returns the final status of the latest attempt that has ended, or
// nil. While the next attempt is running, its status is not a failure.
func lastFailed(d *fsm.Driver) *fsm.Status {
	for _, a := range slices.Backward(d.Attempts) {
		if a.EndedMs != 0 && a.Last != nil {
			return a.Last
		}
	}
	return nil
}
