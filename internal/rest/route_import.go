package rest

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file serves the import of drivers from another dispatcher, such as Spark's. A client sends the drivers in
// requests of up to importapi.MaxDrivers each, and then completes the import, after which the cluster subscribes to Mesos with
// the other dispatcher's framework id. Every step may be repeated.

// importDrivers handles POST /v1/admin/import. A request has up to three steps, which commit separately: it imports its
// drivers, records those that were left out, and completes the import unless one of its drivers was refused.
func (x *exchange) importDrivers() {
	req, f := x.readImport()
	if !x.admitUnless(f) {
		return
	}
	x.target = req.FrameworkID
	drivers := make([]dispatcher.ImportedDriver, len(req.Drivers))
	for i := range req.Drivers {
		drivers[i] = importedDriver(&req.Drivers[i])
	}
	outcomes, err := x.srv.service.Import(x.r.Context(), req.FrameworkID, drivers, req.DryRun)
	if err != nil {
		x.failWith(err)
		return
	}
	out := importapi.Response{FrameworkID: req.FrameworkID, Drivers: make([]importapi.DriverOutcome, 0, len(req.Drivers))}
	anyRefused := false
	for _, o := range outcomes {
		anyRefused = anyRefused || o.Err != nil
		out.Drivers = append(out.Drivers, importOutcome(o))
	}
	if req.LeftOut != nil && !req.DryRun {
		if err := x.srv.service.RecordLeftOut(x.r.Context(), req.FrameworkID, *req.LeftOut); err != nil {
			x.failImport(err, len(drivers) > 0)
			return
		}
	}
	if req.Complete && !req.DryRun && !anyRefused {
		if err := x.srv.service.CompleteImport(x.r.Context(), req.FrameworkID); err != nil {
			x.failImport(err, len(drivers) > 0 || req.LeftOut != nil)
			return
		}
		out.Complete = true
	}
	if req.DryRun {
		x.outcome = notExecuted // which also keeps it out of the journal
	}
	x.replyJSON(out)
}

// getImportRecord handles GET /v1/admin/import/record.
func (x *exchange) getImportRecord() {
	if !x.admitUnless(nil) {
		return
	}
	record, err := x.srv.service.ImportRecord(x.r.Context())
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(record)
}

// failImport sends the error response for a later step of importDrivers. A framework id other than the cluster's is a
// conflict. partlyDone says that an earlier step has succeeded. An error from the log is then reported with an unknown
// outcome, because it would be wrong to say that the request was not executed.
func (x *exchange) failImport(err error, partlyDone bool) {
	switch refused, ok := errors.AsType[*fsm.RefusedError](err); {
	case ok && refused.Code == fsm.CodeFrameworkID:
		x.fail(refuse(http.StatusConflict, refused.Error()))
	case ok && refused.Code == fsm.CodeMalformed:
		x.fail(badRequest("%s", refused.Message))
	case !ok && partlyDone:
		x.failWith(errors.Join(raftstore.ErrOutcomeUnknown, err))
	default:
		x.failWith(err)
	}
}

// listLength is the length of a JSON array, or of the longest if its key is repeated.
type listLength int

// UnmarshalJSON implements json.Unmarshaler.
func (n *listLength) UnmarshalJSON(data []byte) error {
	var elements []struct{}             // they take no memory
	_ = json.Unmarshal(data, &elements) // those of other types count too
	*n = max(*n, listLength(len(elements)))
	return nil
}

// readImport decodes and validates the body of an import request.
func (x *exchange) readImport() (*importapi.Request, *failure) {
	body, release, f := x.readBody()
	if f != nil {
		return nil, f
	}
	defer release()
	// A driver takes far more memory than other values, so count them before they are decoded.
	var counted struct{ Drivers listLength }
	_ = json.NewDecoder(bytes.NewReader(body)).Decode(&counted) // the decoder below reports errors
	if counted.Drivers > importapi.MaxDrivers {
		return nil, badRequest("%d drivers; the limit per request is %d", counted.Drivers, importapi.MaxDrivers)
	}
	req := new(importapi.Request)
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields() // a field that this node doesn't know would be lost silently
	if err := d.Decode(req); err != nil {
		return nil, badRequest("%v", err)
	}
	switch {
	case d.More():
		return nil, badRequest("the body contains more than one value")
	case req.FrameworkID == "":
		return nil, badRequest("'frameworkId' is missing")
	case req.LeftOut != nil && len(req.LeftOut.Digests) > importapi.MaxDrivers:
		return nil, badRequest("'leftOut' lists %d drivers; the limit per request is %d", len(req.LeftOut.Digests), importapi.MaxDrivers)
	}
	return req, nil
}

// importedDriver converts a driver from its API form to the one that Dispatcher.Import takes.
func importedDriver(d *importapi.Driver) dispatcher.ImportedDriver {
	out := dispatcher.ImportedDriver{
		ID: d.ID, SubmittedMs: d.SubmittedMs,
		Submission: launch.Submission{
			AppResource: d.Submission.AppResource, MainClass: d.Submission.MainClass, Args: d.Submission.AppArgs,
			Properties: d.Submission.SparkProperties, Environment: d.Submission.EnvironmentVariables,
			ClientSparkVersion: d.Submission.ClientSparkVersion,
		},
		Cores: d.Cores, MemoryMiB: d.MemoryMiB, Supervise: d.Supervise, State: fsm.DriverState(d.State),
		Attempt: d.Attempt, TaskID: d.TaskID, AgentID: d.AgentID, FrameworkID: d.FrameworkID, LaunchedMs: d.LaunchedMs,
		Retries: d.Retries, WaitSeconds: d.WaitSeconds, NotBeforeMs: d.NotBeforeMs, Digest: d.Digest,
	}
	if l := d.Last; l != nil {
		out.Last = &fsm.Status{
			State: l.State, Message: l.Message, AgentId: l.AgentID, ExecutorId: l.ExecutorID, Timestamp: l.Timestamp, Uuid: l.UUID,
		}
		if l.Source != nil {
			out.Last.HasSource, out.Last.Source = true, *l.Source
		}
		if l.Reason != nil {
			out.Last.HasReason, out.Last.Reason = true, *l.Reason
		}
	}
	return out
}

// importOutcome converts the outcome of Dispatcher.Import for one driver to its API form.
func importOutcome(o dispatcher.ImportOutcome) importapi.DriverOutcome {
	out := importapi.DriverOutcome{ID: o.DriverID, Outcome: importapi.Imported, Warnings: o.Warnings}
	switch {
	case o.Err != nil:
		out.Outcome, out.Reason = importapi.Refused, o.Err.Error()
	case o.Known:
		out.Outcome = importapi.Known
	}
	return out
}
