package rest

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

const notReadyText = "Scheduler is not ready to take requests"

// create handles POST /v1/submissions/create.
func (x *exchange) create() { x.createWith(x.s.service.Submit) }

// replace handles POST /v1/replacements. It is a separate path, because an older node would ignore a parameter
// or a property, and start the new driver beside the old one.
func (x *exchange) replace() {
	service, f := x.s.service.replacer.get()
	if f != nil {
		x.fail(f)
		return
	}
	x.createWith(service.Replace)
}

// submitRun handles POST /v1/runs, which is a separate path for the same reason.
func (x *exchange) submitRun() {
	parameters := x.r.URL.Query()
	for _, name := range []string{"replace", "supersede"} {
		if value := parameters.Get(name); parameters.Has(name) && value != "true" && value != "false" {
			x.fail(badRequest("%s must be true or false", name))
			return
		}
	}
	run := api.NamedRun{
		Name: parameters.Get("name"), Generation: parameters.Get("generation"),
		Replace: parameters.Get("replace") == "true", Supersede: parameters.Get("supersede") == "true",
	}
	x.createWith(func(ctx context.Context, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error) {
		op := dispatcher.Operation{NamedRun: &dispatcher.NamedRun{Run: run, Submission: s}}
		return x.s.service.perform(ctx, op, r, "This node does not support run names.")
	})
}

// createWith reads a submission, passes it to submit, and responds in Spark's protocol.
func (x *exchange) createWith(submit func(context.Context, launch.Submission, dispatcher.Request) (dispatcher.Receipt, error)) {
	m, f := x.readCreate()
	if f != nil {
		x.fail(f)
		return
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	receipt, err := submit(x.r.Context(), m.Submission, request)
	if refused := refusedInBand(err); refused != nil {
		x.outcome = notExecuted
		x.replySpark(http.StatusOK, api.ActionCreateResponse, func(o *sparkwire.Response) {
			o.Text("message", refused.Error())
			o.Text("serverSparkVersion", sparkVersion)
			o.Bool("success", false)
			o.OptionalTexts("unknownFields", m.Unknown)
		})
		return
	}
	if err != nil {
		x.failWith(err)
		return
	}
	x.arg = receipt.DriverID
	if receipt.Run == api.RunAttached || receipt.Run == api.RunSucceeded {
		x.outcome = notExecuted
	}
	if receipt.Repeated {
		x.w.Header().Set(headerReplayed, "true")
	}
	x.replySpark(http.StatusOK, api.ActionCreateResponse, func(o *sparkwire.Response) {
		// spark-submit prints the message, but ignores fields that Spark doesn't define.
		o.Optional("message", strings.Join(receipt.Warnings, "\n"))
		o.Optional("run", string(receipt.Run))
		o.Text("serverSparkVersion", sparkVersion)
		o.Text("submissionId", receipt.DriverID)
		o.Bool("success", true)
		o.OptionalTexts("unknownFields", m.Unknown)
		o.OptionalTexts("warnings", receipt.Warnings)
	})
}

// dryRun handles POST /v1/drivers/dry-run. It is a separate path, because an older
// node would ignore a parameter and submit the driver.
func (x *exchange) dryRun() {
	m, f := x.readCreate()
	if f == nil {
		f = x.admit()
	}
	if f != nil {
		x.fail(f)
		return
	}
	out, err := x.s.service.DryRunAs(x.r.Context(), m.Submission, x.user)
	if err != nil {
		x.failWith(err)
		return
	}
	if replace, _ := strconv.ParseBool(x.r.URL.Query().Get("replace")); replace {
		v, ok := x.readView()
		if !ok {
			return
		}
		out.Replaces = []string{}
		replacement := &fsm.Driver{Seq: math.MaxUint64, Replacing: true, User: x.user, Name: m.Submission.Properties[launch.KeyAppName]}
		for _, d := range v.Predecessors(replacement) {
			out.Replaces = append(out.Replaces, d.ID)
		}
	}
	x.replyJSON(out)
}

// readCreate reads and validates a submission.
func (x *exchange) readCreate() (*sparkwire.CreateRequest, *failure) {
	body, release, f := x.body()
	if f != nil {
		return nil, f
	}
	defer release()
	m, err := sparkwire.DecodeCreate(body)
	switch {
	case err != nil:
	case m.Action == "":
		err = sparkwire.Malformed("Action field not found in JSON: set 'action' to '%s'", api.ActionCreate)
	case sparkwire.IsOtherAction(m.Action):
		return nil, &failure{
			status:  http.StatusBadRequest,
			message: "Received message of unexpected type " + m.Action + ".",
		}
	case m.Action != api.ActionCreate:
		err = sparkwire.Malformed("unknown action '%s': here it must be '%s'", wording.Truncate(m.Action), api.ActionCreate)
	default:
		err = m.Validate()
	}
	if err != nil {
		return nil, classify(err, true)
	}
	return m, nil
}

// refusedInBand returns the refusal in err if Spark's protocol reports it with
// "success": false instead of an HTTP error.
func refusedInBand(err error) *fsm.RefusedError {
	refused, ok := errors.AsType[*fsm.RefusedError](err)
	if !ok {
		return nil
	}
	switch refused.Code {
	case fsm.CodeRequestMismatch, fsm.CodeMalformed, fsm.CodeUnknownCommand, fsm.CodeFrameworkID:
		return nil
	}
	return refused
}

// kill handles POST /v1/submissions/kill/{id}. Like upstream, it ignores the body.
func (x *exchange) kill() {
	if x.arg == "" {
		x.fail(&failure{status: http.StatusBadRequest, message: "Submission ID is missing in kill request."})
		return
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	request.Operator = x.user != "" && x.role.Includes(fsm.RoleOperate)
	var receipt dispatcher.KillReceipt
	err := x.checkDriverOwner(x.arg)
	if err == nil {
		receipt, err = x.s.service.Kill(x.r.Context(), x.arg, request)
	}
	if refused := refusedInBand(err); refused != nil {
		receipt, err = dispatcher.KillReceipt{Code: refused.Code, Message: refused.Error()}, nil
	}
	switch {
	case errors.Is(err, dispatcher.ErrNotFound):
		receipt = dispatcher.KillReceipt{Code: fsm.CodeNotFound, Message: "Cannot find driver"}
	case err != nil:
		x.failWith(err)
		return
	case receipt.Code == fsm.CodeRequestMismatch:
		x.fail(classifyRefusal(&fsm.RefusedError{Code: receipt.Code}))
		return
	}
	if !receipt.Success {
		x.outcome = notExecuted
	}
	x.replySpark(http.StatusOK, api.ActionKillResponse, func(o *sparkwire.Response) {
		o.Optional("message", receipt.Message)
		o.Text("serverSparkVersion", sparkVersion)
		o.Text("submissionId", x.arg)
		o.Bool("success", receipt.Success)
	})
}

// resubmit handles POST /v1/drivers/{id}/resubmit. The submission may contain secrets, so
// only those who may also kill the driver can start another one with them.
func (x *exchange) resubmit() {
	parameters := x.r.URL.Query()
	once := parameters.Get("once")
	if parameters.Has("once") && once != "true" && once != "false" {
		x.fail(badRequest("once must be true or false"))
		return
	}
	resubmit := x.s.service.Resubmit
	if once == "true" {
		resubmit = x.s.service.ResubmitOnce
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	x.keepAnswer(nil) // the new driver may push the original out of the history
	var receipt dispatcher.Receipt
	err := x.checkDriverOwner(x.arg)
	if err == nil {
		receipt, err = resubmit(x.r.Context(), x.arg, request)
	}
	switch {
	case errors.Is(err, dispatcher.ErrNotFound) && x.replayed():
		return
	case errors.Is(err, dispatcher.ErrNotFound):
		x.fail(&failure{status: http.StatusNotFound, outcome: notExecuted, message: notFoundText(dispatcher.Linearizable)})
		return
	case err != nil:
		x.failWith(err)
		return
	}
	x.replyResubmitted(receipt)
}

func (x *exchange) replayResubmission(first *fsmpb.Answer) {
	skipped := fsm.Code(first.Code) == fsm.CodeUnchanged
	x.replyResubmitted(dispatcher.Receipt{DriverID: first.DriverId, Skipped: skipped})
}

func (x *exchange) replyResubmitted(receipt dispatcher.Receipt) {
	if receipt.Skipped {
		x.outcome = notExecuted
		x.replyJSON(api.Resubmission{ID: receipt.DriverID, Skipped: true})
		return
	}
	x.arg = receipt.DriverID
	x.replyJSONStatus(http.StatusCreated, api.Resubmission{ID: receipt.DriverID, Warnings: receipt.Warnings})
}

// checkDriverOwner returns an error if a driver belongs to someone else, unless the client has the operate role. Drivers
// submitted without credentials belong to all clients that need none. If the driver does not exist yet, it
// returns ErrNotFound, because the next submission may get this id.
func (x *exchange) checkDriverOwner(id string) error {
	if x.role.Includes(fsm.RoleOperate) {
		return nil
	}
	d, err := x.s.service.Driver(x.r.Context(), id, dispatcher.Linearizable)
	if errors.Is(err, dispatcher.ErrNotFound) {
		if ended, err := x.outcomeOf(id); err == nil && ended.User == x.user {
			return nil // the request may be a repetition
		}
	}
	if err == nil && d.User != x.user {
		err = &notOwnerError{anonymous: x.user == ""}
	}
	return err
}

// notOwnerError means that a driver was submitted by somebody else.
type notOwnerError struct{ anonymous bool }

func (e *notOwnerError) Error() string {
	if e.anonymous {
		return "This driver was submitted with a token or a client certificate. Send one too: " +
			"'Authorization: Bearer <token>', or 'ha-dispatcher kill --token-file FILE'."
	}
	return "This driver was submitted by somebody else: you need the role 'operate'."
}

// submissionStatus handles GET /v1/submissions/status/{id}.
func (x *exchange) submissionStatus() {
	if x.arg == "" {
		x.fail(&failure{status: http.StatusBadRequest, message: "Submission ID is missing in status request."})
		return
	}
	consistency, ok := x.beginRead()
	if !ok {
		return
	}
	d, err := x.s.service.Driver(x.r.Context(), x.arg, consistency)
	if errors.Is(err, dispatcher.ErrNotFound) {
		d, err = x.outcomeOf(x.arg)
	}
	if refused := refusedInBand(err); refused != nil && refused.Code == fsm.CodeNotReady {
		x.replyStatus("", notReadyText, false)
		return
	}
	switch {
	case errors.Is(err, dispatcher.ErrNotFound):
		x.replyUnknown(notFoundText(consistency))
	case err != nil:
		x.failWith(err)
	default:
		x.replyState(d)
	}
}

// standaloneStates maps driver states to those of Spark's standalone master. That master has no state for a lost
// driver, and reports ERROR if the worker is gone. UNKNOWN is not used, because clients treat it as final.
var standaloneStates = map[fsm.DriverState]string{
	fsm.DriverQueued:    "SUBMITTED",
	fsm.DriverLaunching: "RUNNING",
	fsm.DriverRunning:   "RUNNING",
	fsm.DriverKilling:   "RUNNING",
	fsm.DriverRetrying:  "RELAUNCHING",
	fsm.DriverFinished:  "FINISHED",
	fsm.DriverFailed:    "FAILED",
	fsm.DriverKilled:    "KILLED",
	fsm.DriverLost:      "ERROR",
	fsm.DriverError:     "ERROR",
}

// replyState responds with a driver's state in the terms that its submitter expects: those of the standalone
// master if it was submitted to a spark:// URL, and otherwise those of Spark's Mesos dispatcher.
func (x *exchange) replyState(d *fsm.Driver) {
	master, err := x.s.service.Property(d, sparkconf.Master.Name)
	switch {
	case err != nil:
		x.failWith(err)
	case !strings.HasPrefix(master, "spark://"):
		x.replyStatus(d.State.Spark(), statusMessage(d), true)
	case d.State == fsm.DriverRetrying || d.State.Terminal() && d.State != fsm.DriverFinished:
		x.replyStatus(standaloneStates[d.State], query.Reason(d), true)
	default:
		// spark-submit logs any message as an error.
		x.replyStatus(standaloneStates[d.State], "", true)
	}
}

// replyUnknown responds that a driver does not exist. With no submission to show which states the client
// expects, it goes by the User-Agent.
func (x *exchange) replyUnknown(message string) {
	switch agent := x.r.UserAgent(); {
	case strings.HasPrefix(agent, "ha-dispatcher"):
		// Released versions of our own client only know the state that Spark's Mesos dispatcher uses.
		x.replyStatus("NOT_FOUND", message, false)
	case strings.HasPrefix(agent, "Java/"):
		// spark-submit prints the state only if the request succeeded. Without it, Airflow, which parses that
		// output, would poll forever.
		x.replyStatus("UNKNOWN", message, true)
	default:
		x.replyStatus("UNKNOWN", message, false) // Airflow's own client would poll forever on NOT_FOUND
	}
}

func (x *exchange) replyStatus(state, message string, success bool) {
	x.replySpark(http.StatusOK, api.ActionStatusResponse, func(o *sparkwire.Response) {
		o.Optional("driverState", state)
		o.Optional("message", message)
		o.Text("serverSparkVersion", sparkVersion)
		o.Text("submissionId", x.arg)
		o.Bool("success", success)
	})
}

func notFoundText(c dispatcher.Consistency) string {
	if c == dispatcher.Stale {
		return "This node has no driver with this id, but it may be behind the leader."
	}
	return "No driver has this id. Only the latest finished drivers are kept; spark.mesos.retainedDrivers sets how many."
}

// statusMessage returns the text dump of the task status that upstream would have
// at this point. If there is none, it returns the reason why the driver ended.
func statusMessage(d *fsm.Driver) string {
	var last *fsm.Status
	switch {
	case d.State == fsm.DriverQueued:
		return ""
	case d.State.Active():
		if a := d.Current(); a != nil {
			last = a.Last
		}
	default:
		last = d.LastStatus()
	}
	if last != nil {
		return sparkwire.StatusText(last)
	}
	return query.Redact(d.Reason)
}
