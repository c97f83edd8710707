package zkmigrate

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
)

// This file decodes the Java objects that Spark's dispatcher stores. The names of classes and fields are those of
// Spark's source, in the releases that can be migrated.

const (
	classDescription = "org.apache.spark.deploy.mesos.MesosDriverDescription"
	classSubmission  = "org.apache.spark.scheduler.cluster.mesos.MesosClusterSubmissionState"
	classRetry       = "org.apache.spark.scheduler.cluster.mesos.MesosClusterRetryState"
)

// retryState is the relevant part of a MesosClusterRetryState, which records the failures of a supervised driver.
type retryState struct {
	retries, waitSeconds int32
	nextMs               int64             // when the next attempt is due, in Unix milliseconds
	last                 *importapi.Status // the status of the latest failure
}

// description is the relevant part of a MesosDriverDescription.
type description struct {
	driver importapi.Driver // without attempts
	retry  *retryState      // nil if the driver has never failed
}

// decode decodes the data of a node, within the default limits.
func decode(data []byte) (JavaValue, error) { return DecodeJava(data, JavaLimits{}) }

// decodeFrameworkID decodes the node scheduler/frameworkId.
func decodeFrameworkID(data []byte) (string, error) {
	v, err := decode(data)
	if err != nil {
		return "", err
	}
	id, isText := v.(string)
	if !isText || id == "" {
		return "", fmt.Errorf("its type is %s, not a string", JavaClassName(v))
	}
	return id, nil
}

// description decodes a MesosDriverDescription.
func (dec *decoder) description(v JavaValue) description {
	o := dec.object(v, classDescription)
	command := dec.object(o.get("command"), "org.apache.spark.deploy.Command")
	var d description
	d.driver = importapi.Driver{
		ID:          field[string](o, "submissionId"),
		SubmittedMs: o.date("submissionDate"),
		Submission: importapi.Submission{
			AppResource:          field[string](o, "jarUrl"),
			MainClass:            field[string](command, "mainClass"),
			AppArgs:              command.stringSlice("arguments"),
			EnvironmentVariables: command.stringMap("environment"),
			SparkProperties:      dec.properties(o.get("conf")),
		},
		Cores:     field[float64](o, "cores"),
		MemoryMiB: int64(field[int32](o, "mem")),
		Supervise: field[bool](o, "supervise"),
	}
	if state := o.option("retryState"); state != nil {
		d.retry = dec.retryState(state)
	}
	return d
}

// properties decodes a SparkConf. Scala 2.11 mangles the name of its private field.
func (dec *decoder) properties(v JavaValue) map[string]string {
	conf := dec.object(v, "org.apache.spark.SparkConf")
	return conf.stringMap("settings", "org$apache$spark$SparkConf$$settings")
}

// retryState decodes a MesosClusterRetryState. It returns nil if dec has failed.
func (dec *decoder) retryState(v JavaValue) *retryState {
	o := dec.object(v, classRetry)
	r := &retryState{
		retries:     field[int32](o, "retries"),
		waitSeconds: field[int32](o, "waitTime"),
		nextMs:      o.date("nextRetry"),
	}
	var status mesos.TaskStatus
	o.fail("lastFailureStatus", status.Unmarshal(o.message("TaskStatus", "lastFailureStatus")))
	if dec.err != nil {
		return nil
	}
	r.last = statusOf(&status)
	return r
}

// statusOf converts the parts of a status that the cluster needs. The old dispatcher has processed the status, so it is
// not acknowledged again, but its UUID identifies duplicates.
func statusOf(s *mesos.TaskStatus) *importapi.Status {
	out := &importapi.Status{
		State: int32(s.GetState()), Message: strings.ToValidUTF8(s.GetMessage(), "\uFFFD"),
		AgentID: s.GetAgentID().GetValue(), ExecutorID: s.GetExecutorID().GetValue(),
		Timestamp: s.GetTimestamp(), UUID: s.UUID,
	}
	if s.Source != nil {
		out.Source = new(int32(*s.Source))
	}
	if s.Reason != nil {
		out.Reason = new(int32(*s.Reason))
	}
	return out
}

// decodeQueued decodes a node of driverQueue.
func decodeQueued(v JavaValue) (importapi.Driver, error) {
	var dec decoder
	d := dec.description(v).driver
	d.State = "QUEUED"
	return d, dec.err
}

// decodeRetrying decodes a node of retryList. A driver with n failures in a row has had the attempts 0 to n-1.
func decodeRetrying(v JavaValue) (importapi.Driver, error) {
	var dec decoder
	desc := dec.description(v)
	d, r := desc.driver, desc.retry
	if dec.err != nil || r == nil || r.retries < 1 {
		return d, cmp.Or(dec.err, errors.New("it is waiting for a retry but has no failure"))
	}
	d.State = "RETRYING"
	d.Attempt = uint32(r.retries - 1)
	d.TaskID = fsm.TaskID(d.ID, d.Attempt)
	d.Retries = r.retries
	d.WaitSeconds = r.waitSeconds
	d.NotBeforeMs = r.nextMs
	d.Last = r.last
	d.AgentID = r.last.AgentID
	return d, nil
}

// decodeLaunched decodes a node of launchedDrivers.
func decodeLaunched(v JavaValue) (d importapi.Driver, err error) {
	var dec decoder
	o := dec.object(v, classSubmission)
	desc := dec.description(o.get("driverDescription"))
	d = desc.driver
	d.State = "RUNNING"
	var task mesos.TaskID
	var agent mesos.AgentID
	o.fail("taskId", task.Unmarshal(o.message("TaskID", "taskId")))
	o.fail("agentId", agent.Unmarshal(o.message("SlaveID", "agentId", "slaveId")))
	d.TaskID, d.AgentID = task.Value, agent.Value
	d.LaunchedMs = o.date("startDate")
	d.FrameworkID = field[string](o, "frameworkId")
	if r := desc.retry; r != nil {
		d.Retries, d.WaitSeconds = r.retries, r.waitSeconds
	}
	if dec.err != nil {
		return d, dec.err
	}
	d.Attempt, err = attemptOf(d.ID, d.TaskID)
	return d, err
}

// decodeDriver decodes a node with the function for its list, and checks that the node is named after its driver.
func decodeDriver(n Node, decodeEntry func(JavaValue) (importapi.Driver, error)) (importapi.Driver, error) {
	v, err := decode(n.Data)
	if err != nil {
		return importapi.Driver{}, err
	}
	d, err := decodeEntry(v)
	if err == nil && d.ID != n.ID {
		err = fmt.Errorf("the node of %s contains driver %q", n.ID, d.ID)
	}
	return d, err
}

// attemptOf returns the number of the attempt in a driver's task ID, which is DRIVER for the first attempt and
// DRIVER-retry-N for later ones. Before Spark 2.3, every attempt had the driver's ID.
func attemptOf(driver, task string) (uint32, error) {
	if task == driver {
		return 0, nil
	}
	suffix, hasPrefix := strings.CutPrefix(task, driver+"-retry-")
	n, parseErr := strconv.ParseUint(suffix, 10, 20)
	if !hasPrefix || parseErr != nil || n == 0 {
		return 0, fmt.Errorf("task id %q does not belong to an attempt of driver %s", task, driver)
	}
	return uint32(n), nil
}
