package rest

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file serves Spark's submission protocol (create, kill and status), and the other ways to submit a driver:
// replacements, named runs, dry runs and resubmissions. In Spark's protocol, a refusal such as a full queue is not an
// HTTP error, but a response with status 200 and "success": false. spark_submit.go has the exception.

// create handles POST /v1/submissions/create.
func (x *exchange) create() { x.createWith(x.srv.service.Submit) }

// replace handles POST /v1/replacements, which submits a driver in place of the user's drivers with the same name.
func (x *exchange) replace() {
	x.createWith(x.srv.service.Replace)
}

// submitRun handles POST /v1/runs, which submits a driver for a named run unless the run is live or has succeeded.
func (x *exchange) submitRun() {
	parameters := x.r.URL.Query()
	for _, name := range []string{"replace", "requireSameJob", "supersede"} {
		if value := parameters.Get(name); parameters.Has(name) && value != "true" && value != "false" {
			x.fail(badRequest("%s must be true or false", name))
			return
		}
	}
	run := api.NamedRun{
		Name: parameters.Get("name"), Generation: parameters.Get("generation"),
		Replace: parameters.Get("replace") == "true", Supersede: parameters.Get("supersede") == "true",
		RequireSameJob: parameters.Get("requireSameJob") == "true",
	}
	x.createWith(func(ctx context.Context, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error) {
		return x.srv.service.SubmitRun(ctx, run, s, r)
	})
}

// createWith reads a submission, passes it to submit, and responds in Spark's protocol.
func (x *exchange) createWith(submit func(context.Context, launch.Submission, dispatcher.Request) (dispatcher.Receipt, error)) {
	msg, f := x.readCreate()
	if f != nil {
		x.fail(f)
		return
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	receipt, err := submit(x.r.Context(), msg.Submission, request)
	if refused := inBandRefusal(err); refused != nil {
		x.outcome = notExecuted
		if x.isSparkSubmission() {
			x.fail(refuse(http.StatusConflict, refused.Error()))
			return
		}
		x.replySpark(http.StatusOK, api.ActionCreateResponse, func(resp *sparkwire.Response) {
			resp.OptionalTexts("differences", receipt.Differences)
			resp.Text("message", refused.Error())
			resp.Text("serverSparkVersion", sparkVersion)
			resp.Optional("submissionId", receipt.DriverID)
			resp.Bool("success", false)
			resp.OptionalTexts("unknownFields", msg.Unknown)
		})
		return
	}
	if err != nil {
		x.passToNextMaster(err, msg.Submission.Properties)
		x.failWith(err)
		return
	}
	x.target = receipt.DriverID
	if receipt.Run == api.RunAttached || receipt.Run == api.RunSucceeded {
		x.outcome = notExecuted // no driver was created
	}
	if receipt.Repeated {
		x.w.Header().Set(headerReplayed, "true")
	}
	receipt.Warnings = append(receipt.Warnings, x.argumentWarnings(msg.Submission.Args)...)
	x.replySpark(http.StatusOK, api.ActionCreateResponse, func(resp *sparkwire.Response) {
		resp.OptionalTexts("differences", receipt.Differences)
		// spark-submit prints the message, but ignores fields that Spark doesn't define.
		resp.Optional("message", strings.Join(receipt.Warnings, "\n"))
		resp.Optional("run", string(receipt.Run))
		resp.Text("serverSparkVersion", sparkVersion)
		resp.Text("submissionId", receipt.DriverID)
		resp.Bool("success", true)
		resp.OptionalTexts("unknownFields", msg.Unknown)
		resp.OptionalTexts("warnings", receipt.Warnings)
	})
}

// argumentWarnings returns a warning if Spark's dispatcher would have removed quotes from args. Our own client gets none,
// because its users don't expect quotes to be removed.
func (x *exchange) argumentWarnings(args []string) []string {
	changes := wording.ChangedArguments(args, func(arg string) string {
		if !strings.ContainsAny(arg, `'"`) {
			return ""
		}
		return wording.EscapedChange(arg)
	})
	if len(changes) == 0 || x.r.UserAgent() == "ha-dispatcher" {
		return nil
	}
	return []string{"the driver gets different arguments than from Spark's dispatcher: " + wording.ListChanges(changes) +
		". If that matters, kill it and submit a corrected one"}
}

// dryRun handles POST /v1/drivers/dry-run. It is a separate path, because an older
// node would ignore a parameter and submit the driver.
func (x *exchange) dryRun() {
	msg, f := x.readCreate()
	if !x.admitUnless(f) {
		return
	}
	out, err := x.srv.service.DryRun(x.r.Context(), msg.Submission, x.user)
	if err != nil {
		x.failWith(err)
		return
	}
	out.Warnings = append(out.Warnings, x.argumentWarnings(msg.Submission.Args)...)
	if replace, _ := strconv.ParseBool(x.r.URL.Query().Get("replace")); replace {
		v, ok := x.readView()
		if !ok {
			return
		}
		out.Replaces = []string{}
		// Ask about a driver that is newer than all existing ones, as the real replacement would be.
		replacement := &fsm.Driver{Seq: math.MaxUint64, Replacing: true, User: x.user, Name: msg.Submission.Properties[launch.KeyAppName]}
		for _, d := range v.Predecessors(replacement) {
			out.Replaces = append(out.Replaces, d.ID)
		}
	}
	x.replyJSON(out)
}

// readCreate reads the body as a CreateSubmissionRequest, and validates it as Spark's server does.
func (x *exchange) readCreate() (*sparkwire.CreateRequest, *failure) {
	body, release, f := x.readBody()
	if f != nil {
		return nil, f
	}
	defer release()
	msg, err := sparkwire.DecodeCreate(body)
	switch {
	case err != nil:
	case msg.Action == "":
		err = sparkwire.Malformed("Action field not found in JSON: set 'action' to '%s'", api.ActionCreate)
	case sparkwire.IsOtherAction(msg.Action):
		return nil, &failure{status: http.StatusBadRequest, message: "Received message of unexpected type " + msg.Action + "."}
	case msg.Action != api.ActionCreate:
		err = sparkwire.Malformed("unknown action '%s': here it must be '%s'", wording.Truncate(msg.Action), api.ActionCreate)
	default:
		err = msg.Validate()
	}
	if err != nil {
		return nil, classify(err, true)
	}
	return msg, nil
}

// inBandRefusal returns the refusal in err if Spark's protocol reports it with "success": false instead of an HTTP
// error, and otherwise nil.
func inBandRefusal(err error) *fsm.RefusedError {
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

// kill handles POST /v1/submissions/kill/{id}. Like Spark's dispatcher, it ignores the body.
func (x *exchange) kill() {
	if x.target == "" {
		x.fail(&failure{status: http.StatusBadRequest, message: "Submission ID is missing in kill request."})
		return
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	request.Operator = x.user != "" && x.role.Includes(fsm.RoleOperate)
	var receipt dispatcher.KillReceipt
	_, err := x.checkDriverOwner(x.target)
	if err == nil {
		receipt, err = x.srv.service.Kill(x.r.Context(), x.target, request)
	}
	if refused := inBandRefusal(err); refused != nil {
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
	x.replyToKill(receipt)
}

// replyToKill responds with the result of a kill, in Spark's format.
func (x *exchange) replyToKill(receipt dispatcher.KillReceipt) {
	x.replySpark(http.StatusOK, api.ActionKillResponse, func(resp *sparkwire.Response) {
		resp.Optional("message", receipt.Message)
		resp.Text("serverSparkVersion", sparkVersion)
		resp.Text("submissionId", x.target)
		resp.Bool("success", receipt.Success)
	})
}

// giveUp handles POST /v1/drivers/{id}/give-up. It is a separate path, because Spark's kill ignores unknown parameters.
func (x *exchange) giveUp() {
	request, ok := x.beginChange()
	if !ok {
		return
	}
	request.Operator = x.user != "" && x.role.Includes(fsm.RoleOperate)
	request.Force = true
	var receipt dispatcher.KillReceipt
	_, err := x.checkDriverOwner(x.target)
	if err == nil {
		receipt, err = x.srv.service.Kill(x.r.Context(), x.target, request)
	}
	if err == nil && !receipt.Success {
		err = &fsm.RefusedError{Code: receipt.Code, Message: receipt.Message}
	}
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyToKill(receipt)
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
	resubmit := x.srv.service.Resubmit
	if once == "true" {
		resubmit = x.srv.service.ResubmitOnce
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	// The new driver may push the original out of the retained drivers, and a retry would then not find it.
	x.cacheResponse(nil)
	var receipt dispatcher.Receipt
	ofTeammate, err := x.checkDriverOwner(x.target)
	if err == nil && ofTeammate != nil {
		// The job stays with its owner, so that a stand-in gains none of its secrets, and the owner can still replace or kill it.
		request.User = ofTeammate.User
		err = x.checkRunStandIn(ofTeammate)
	}
	if err == nil {
		receipt, err = resubmit(x.r.Context(), x.target, request)
	}
	switch {
	case errors.Is(err, dispatcher.ErrNotFound) && x.tryReplay():
		return
	case errors.Is(err, dispatcher.ErrNotFound):
		text := notFoundText(dispatcher.Linearizable)
		if _, _, err := x.deletedDriverOutcome(x.target); err == nil {
			text = "Only the outcome of this driver is kept, without its settings and files, so it cannot be resubmitted. Submit the job anew."
		}
		x.fail(refuse(http.StatusNotFound, text))
		return
	case err != nil:
		x.failWith(err)
		return
	}
	x.replyResubmitted(receipt)
}

// replayResubmission responds to a retry of resubmit from its cached response.
func (x *exchange) replayResubmission(cached *fsmpb.Answer) {
	skipped := fsm.Code(cached.Code) == fsm.CodeUnchanged
	x.replyResubmitted(dispatcher.Receipt{DriverID: cached.DriverId, Skipped: skipped})
}

// replyResubmitted responds with status 201 and the new driver, or with status 200 if the resubmission was skipped.
func (x *exchange) replyResubmitted(receipt dispatcher.Receipt) {
	if receipt.Skipped {
		x.outcome = notExecuted
		x.replyJSON(api.Resubmission{ID: receipt.DriverID, Skipped: true})
		return
	}
	x.target = receipt.DriverID
	x.replyJSONStatus(http.StatusCreated, api.Resubmission{ID: receipt.DriverID, Warnings: receipt.Warnings})
}

// checkDriverOwner returns an error if a driver belongs to someone else, unless the client is an operator or a stand-in.
// Drivers submitted without credentials belong to all clients that need none. If the driver does not exist, it returns
// dispatcher.ErrNotFound instead of letting the request through, because somebody else's next submission may get this
// id. ofTeammate is the driver if its record is kept and the client acts as a stand-in, and otherwise nil.
func (x *exchange) checkDriverOwner(id string) (ofTeammate *fsm.Driver, _ error) {
	if x.role.Includes(fsm.RoleOperate) {
		return nil, nil
	}
	d, err := x.srv.service.Driver(x.r.Context(), id, dispatcher.Linearizable)
	if errors.Is(err, dispatcher.ErrNotFound) {
		if _, ended, err := x.deletedDriverOutcome(id); err == nil && (ended.User == x.user || x.checkDriverStandIn(ended) == nil) {
			return nil, nil // the record was deleted, but the request may be a retry
		}
	}
	switch {
	case err != nil || d.User == x.user:
		return nil, err
	case x.user == "":
		return nil, refuse(http.StatusForbidden, "This driver was submitted with a token or a client certificate. Send one too: "+
			"'Authorization: Bearer <token>', or 'ha-dispatcher kill --token-file FILE'.")
	}
	return d, x.checkDriverStandIn(d)
}

// checkDriverStandIn returns an error unless the client may stand in for the owner of d. It must follow a linearizable read.
func (x *exchange) checkDriverStandIn(d *fsm.Driver) error {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		return err
	}
	if f := x.checkStandIn(v, query.Queue(d), d.User, "This driver was submitted by somebody else: you need the role 'operate'."); f != nil {
		return f
	}
	return nil
}

// checkRunStandIn returns an error if resubmitting a teammate's driver would add a run to a schedule that has since moved to
// a queue or an owner for which the client may not stand in.
func (x *exchange) checkRunStandIn(d *fsm.Driver) error {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		return err
	}
	s, found := v.Whole().Schedule(d.Run.Schedule)
	if !found || d.Run.Detached || x.queryCaller().StandsIn(v, queueOfSchedule(s), s.Driver.User) {
		return nil
	}
	return refuse(http.StatusForbidden, "The schedule of this run has moved to another queue or owner: you need the role 'operate'.")
}

// notReadyText is the message of a status response while the cluster is not ready for requests.
const notReadyText = "Scheduler is not ready to take requests"

// getSubmissionStatus handles GET /v1/submissions/status/{id}.
func (x *exchange) getSubmissionStatus() {
	if x.target == "" {
		x.fail(&failure{status: http.StatusBadRequest, message: "Submission ID is missing in status request."})
		return
	}
	consistency, ok := x.beginRead()
	if !ok {
		return
	}
	d, err := x.srv.service.Driver(x.r.Context(), x.target, consistency)
	if errors.Is(err, dispatcher.ErrNotFound) {
		_, d, err = x.deletedDriverOutcome(x.target)
	}
	switch {
	case isRefusal(err, fsm.CodeNotReady):
		x.replyStatus("", notReadyText, false)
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
	master, err := x.srv.service.Property(d, sparkconf.Master.Name)
	switch {
	case err != nil:
		x.failWith(err)
	case !strings.HasPrefix(master, "spark://"):
		x.replyStatus(d.State.Spark(), statusMessage(d), true)
	case d.State == fsm.DriverRetrying || (d.State.Terminal() && d.State != fsm.DriverFinished):
		x.replyStatus(standaloneStates[d.State], query.Reason(d), true)
	default:
		// spark-submit logs any message as an error.
		x.replyStatus(standaloneStates[d.State], "", true)
	}
}

// replyUnknown responds that a driver does not exist. With no submission to show which states the client
// expects, it goes by the User-Agent.
func (x *exchange) replyUnknown(message string) {
	switch {
	case strings.HasPrefix(x.r.UserAgent(), "ha-dispatcher"):
		// Our own client expects the state that Spark's Mesos dispatcher uses.
		x.replyStatus("NOT_FOUND", message, false)
	case x.isSparkSubmit():
		// spark-submit prints the state only if the request succeeded. Without it, Airflow, which parses that
		// output, would poll forever.
		x.replyStatus("UNKNOWN", message, true)
	default:
		x.replyStatus("UNKNOWN", message, false) // Airflow's own client would poll forever on NOT_FOUND
	}
}

// replyStatus sends a SubmissionStatusResponse. It omits state and message if they are empty.
func (x *exchange) replyStatus(state, message string, success bool) {
	x.replySpark(http.StatusOK, api.ActionStatusResponse, func(resp *sparkwire.Response) {
		resp.Optional("driverState", state)
		resp.Optional("message", message)
		resp.Text("serverSparkVersion", sparkVersion)
		resp.Text("submissionId", x.target)
		resp.Bool("success", success)
	})
}

// notFoundText returns the message for a driver that a read with this consistency has not found.
func notFoundText(c dispatcher.Consistency) string {
	if c == dispatcher.Stale {
		return "This node has no driver with this id, but it may be behind the leader."
	}
	return "No driver has this id. Only the latest finished drivers are kept; spark.mesos.retainedDrivers sets how many."
}

// statusMessage returns the message of a status response: the task status that Spark's dispatcher would hold at this
// point, in protobuf's text format. If there is no such status, it returns the driver's reason.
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
