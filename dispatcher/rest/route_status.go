package rest

import (
	"errors"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file serves the status request of Spark's submission protocol, in the terms that each kind of client expects.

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
		d, err = x.outcomeOf(x.target)
	}
	if refused := inBandRefusal(err); refused != nil && refused.Code == fsm.CodeNotReady {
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
