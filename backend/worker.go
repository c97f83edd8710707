package backend

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Worker describes an executor that is not Spark's. It must be the same on all nodes. The properties for
// containers, secrets and files to fetch (spark.mesos.uris) apply to it.
//
// In fine-grained mode, it runs once on each agent, and must be a Mesos executor; see package executor.
// In coarse-grained mode, it can be any program, and none runs until RequestTotalExecutors or
// spark.executor.instances asks for some.
type Worker struct {
	// Args is the program's path on the agents, followed by its arguments. No shell interprets them. If Mesos
	// fetches the program, its path is relative to the sandbox, as in ./worker.
	Args []string
	// Env holds environment variables. EXECUTOR_ID is set to the executor's id, unless Env has it.
	Env map[string]string
	// CPUs and MemoryMiB are the size of one executor, without its tasks. If they are 0, Spark's properties
	// apply where set. Otherwise, it gets 128 MiB, and 0.1 CPUs in fine-grained mode or 1 in coarse-grained mode,
	// which only allows whole CPUs.
	CPUs      float64
	MemoryMiB int64
	// MaxBackoff, if set, keeps failures from excluding an agent in coarse-grained mode. Instead, when a worker ends by
	// itself, the next one on its agent waits for a second. That delay doubles each time, up to MaxBackoff. It starts again
	// after a worker has run for that long.
	MaxBackoff time.Duration
}

// The default size of a Worker.
const (
	workerMemoryMiB = 128
	workerFineCPUs  = 0.1
)

// check validates a Worker for a mode. It returns an *InvalidError that names the first invalid field.
func (w *Worker) check(m mode) error {
	invalidField := func(field, reason string) error { return &InvalidError{Key: "Worker." + field, Reason: reason} }
	switch {
	case len(w.Args) == 0 || w.Args[0] == "":
		return invalidField("Args", "must start with the program's path on the agents")
	case strings.ContainsRune(strings.Join(w.Args, ""), 0):
		return invalidField("Args", "must not contain a NUL byte")
	case math.IsNaN(w.CPUs) || (w.CPUs != 0 && w.CPUs < minCPUs) || w.CPUs > math.MaxInt32:
		return invalidField("CPUs", fmt.Sprintf("must be a number from %g to %d", minCPUs, math.MaxInt32))
	case m == coarseGrained && w.CPUs != math.Trunc(w.CPUs):
		return invalidField("CPUs", "must be a whole number in coarse-grained mode")
	case w.MemoryMiB < 0 || w.MemoryMiB > math.MaxInt32:
		return invalidField("MemoryMiB", fmt.Sprintf("must be a number from 1 to %d", math.MaxInt32))
	case w.MaxBackoff != 0 && m == fineGrained:
		return invalidField("MaxBackoff", "applies only in coarse-grained mode; to delay a task, set a timer in Apply")
	case w.MaxBackoff != 0 && (w.MaxBackoff < time.Second || w.MaxBackoff > 24*time.Hour):
		return invalidField("MaxBackoff", "must be from one second to 24 hours")
	}
	for name, value := range w.Env {
		if name == "" || strings.Contains(name, "=") || strings.ContainsRune(name+value, 0) {
			return invalidField("Env", fmt.Sprintf("the variable %q has an invalid name or contains a NUL byte", name))
		}
	}
	return nil
}

// properties returns a copy of conf in which Spark's properties describe the worker's size, so that the rest of the
// package can treat it like Spark's executor. A field of the Worker overrides its property, and a default applies only
// if both are unset.
func (w *Worker) properties(conf map[string]string, m mode) map[string]string {
	out := make(map[string]string)
	maps.Copy(out, conf)
	setProperty := func(key string, override bool, value string) {
		if override || out[key] == "" {
			out[key] = value
		}
	}
	coresKey, defaultCPUs := sparkconf.MesosExecutorCores.Name, workerFineCPUs
	if m == coarseGrained {
		coresKey, defaultCPUs = sparkconf.ExecutorCores.Name, 1
		setProperty(sparkconf.ExecutorInstances.Name, false, "0")
	}
	setProperty(coresKey, w.CPUs != 0, strconv.FormatFloat(cmp.Or(w.CPUs, defaultCPUs), 'f', -1, 64))
	setProperty(sparkconf.ExecutorMemory.Name, w.MemoryMiB != 0, fmt.Sprintf("%dm", cmp.Or(w.MemoryMiB, workerMemoryMiB)))
	setProperty(sparkconf.MesosExecutorOverhead.Name, w.MemoryMiB != 0, "0") // Spark's default overhead is meant for a JVM
	return out
}

// files returns the path with which to start the worker, and the files that Mesos must fetch. If the worker is among
// the downloads, it is marked as executable, because only a local file keeps its mode when it is fetched.
func (w *Worker) files(s *Settings) (program string, uris []mesos.CommandInfo_URI) {
	program, uris = w.Args[0], mesosutil.FetchURIs(sparkconf.URIs.Get(s.conf), s.fetcherCache)
	// An absolute path can name a fetched file only in an image, where the sandbox is at a known path.
	if path.IsAbs(program) && s.container.Image == "" {
		return program, uris
	}
	for i, uri := range uris {
		downloaded := strings.Contains(uri.Value, "://") && !strings.HasPrefix(uri.Value, "file:")
		if !downloaded || mesosutil.URIFileName(uri.Value) != path.Base(program) {
			continue
		}
		uris[i].Executable = new(true)
		if !strings.Contains(program, "/") {
			program = "./" + program // or it would be looked up in PATH
		}
	}
	return program, uris
}

// builders returns the functions that describe the worker to Mesos, in coarse-grained and in fine-grained mode.
func (w *Worker) builders(s *Settings) (CommandBuilder, ExecutorBuilder, error) {
	secrets, err := spark.SecretVariables(s.container, s.secrets)
	if err != nil {
		return nil, nil, toInvalidError(err, "")
	}
	info, err := s.containerInfo()
	if err != nil {
		return nil, nil, err
	}
	args, env := slices.Clone(w.Args), maps.Clone(w.Env)
	program, uris := w.files(s)
	if info.GetType() == mesos.ContainerInfo_DOCKER {
		args = args[1:] // Docker supplies the program's name itself
	}
	command := func(id string) *mesos.CommandInfo {
		values := map[string]string{"EXECUTOR_ID": id}
		maps.Copy(values, env)
		var variables []mesos.Environment_Variable
		for _, name := range slices.Sorted(maps.Keys(values)) {
			variables = append(variables, mesos.Environment_Variable{Name: name, Value: new(values[name])})
		}
		return &mesos.CommandInfo{
			Shell: new(false), Value: &program, Arguments: args, URIs: slices.Clone(uris),
			Environment: &mesos.Environment{Variables: append(variables, secrets...)},
		}
	}
	coarse := func(e ExecutorSpec) (*mesos.CommandInfo, error) { return command(e.ExecutorID), nil }
	fine := func(e AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
		return &mesos.ExecutorInfo{Command: command(e.ExecutorID), Container: info}, nil
	}
	return coarse, fine, nil
}

// remarks returns a warning for each property that is misspelled, or has no effect on an application with this Worker.
func (w *Worker) remarks(conf sparkconf.Conf, m mode) []sparkconf.Remark {
	remarks := sparkconf.Check(conf, sparkconf.Application).Remarks()
	for _, typo := range sparkconf.Misspellings(conf) {
		remarks = append(remarks, sparkconf.Remark{Key: typo.Name, Text: "unknown property; did you mean " + typo.Meant + "?"})
	}
	for _, name := range slices.Sorted(conf.Keys()) {
		explained := slices.ContainsFunc(remarks, func(r sparkconf.Remark) bool { return r.Key == name })
		if reason := w.reasonIgnored(name, m); reason != "" && !explained {
			remarks = append(remarks, sparkconf.Remark{Key: name, Text: reason})
		}
	}
	return remarks
}

// reasonIgnored returns why a property has no effect, or "" if it has one.
func (w *Worker) reasonIgnored(name string, m mode) string {
	switch {
	case w.CPUs != 0 && (name == sparkconf.ExecutorCores.Name || name == sparkconf.MesosExecutorCores.Name):
		return "this has no effect, because Worker.CPUs is set"
	case w.MemoryMiB != 0 && (name == sparkconf.ExecutorMemory.Name || name == sparkconf.MesosExecutorOverhead.Name):
		return "this has no effect, because Worker.MemoryMiB is set"
	case w.MaxBackoff != 0 && name == sparkconf.ExcludeTimeout.Name:
		return "this has no effect, because Worker.MaxBackoff is set"
	}
	return sparkconf.IgnoredByWorkers(name, m == fineGrained)
}
