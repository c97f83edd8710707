package sparkconf

import (
	"slices"
	"strings"
)

// A Go program can use a backend to run workers of its own (backend.Worker) instead of Spark's executors. Most of
// Spark's properties then have no effect. This file lists those that do, so that the program can be warned about the
// others.

// workerProperties have an effect on an application with a backend.Worker, in both coarse-grained and fine-grained
// mode. In all lists of this file, a name that ends with a dot is a prefix.
var workerProperties = []string{
	"spark.app.name", "spark.driver.host", "spark.executor.memory",
	"spark.mesos.constraints", "spark.mesos.containerizer", "spark.mesos.driver.failoverTimeout", "spark.mesos.driver.frameworkId",
	"spark.mesos.driver.webui.url", "spark.mesos.executor.checkpoint", "spark.mesos.executor.docker.", "spark.mesos.executor.memoryOverhead",
	"spark.mesos.executor.secret.", "spark.mesos.fetcherCache.enable", "spark.mesos.gpus.max", "spark.mesos.network.",
	"spark.mesos.principal", "spark.mesos.principal.file", "spark.mesos.rejectOfferDuration",
	"spark.mesos.rejectOfferDurationForUnmetConstraints", "spark.mesos.role", "spark.mesos.secret", "spark.mesos.secret.file",
	"spark.mesos.task.labels", "spark.mesos.uris", "spark.security.credentials.",
}

// The properties that have an effect on such an application in only one of the modes.
var (
	coarseWorkerProperties = []string{
		"spark.blacklist.timeout", "spark.blockManager.port", "spark.cores.max", "spark.dynamicAllocation.enabled",
		"spark.excludeOnFailure.timeout", "spark.executor.cores", "spark.executor.instances", "spark.executor.resource.",
		"spark.locality.wait", "spark.mesos.coarse.shutdownTimeout", "spark.mesos.rejectOfferDurationForReachedMaxCores",
		"spark.scheduler.minRegisteredResourcesRatio", "spark.shuffle.service.",
	}
	fineWorkerProperties = []string{"spark.default.parallelism", "spark.mesos.mesosExecutor.cores", "spark.task.cpus"}
)

// programEquivalents tell a program what to use instead of some properties of Spark.
var programEquivalents = []struct{ property, instead string }{
	{"spark.executorEnv.", "set Worker.Env"},
	{"spark.executor.cores", "set Worker.CPUs"},
	{"spark.mesos.mesosExecutor.cores", "set Worker.CPUs"},
	{"spark.executor.uri", "set spark.mesos.uris"},
	{"spark.files", "set spark.mesos.uris"},
	{"spark.mesos.coarse", "the mode is fine-grained if Program.Schedule is set, and coarse-grained otherwise"},
	{"spark.executor.resource.gpu.amount", "set spark.mesos.gpus.max and TaskDescription.GPUs"},
	{"spark.task.resource.gpu.amount", "set spark.mesos.gpus.max and TaskDescription.GPUs"},
	{"spark.blockManager.port", "set TaskDescription.Ports"},
}

// IgnoredByWorkers explains why the property name has no effect on a program's workers in the given mode, and what to
// do instead. It returns "" if the property has an effect.
func IgnoredByWorkers(name string, fineGrained bool) string {
	matches := func(known string) bool {
		return name == known || (strings.HasSuffix(known, ".") && strings.HasPrefix(name, known))
	}
	coarseGrainedOnly := slices.ContainsFunc(coarseWorkerProperties, matches)
	fineGrainedOnly := slices.ContainsFunc(fineWorkerProperties, matches)
	reason := "this has no effect on a program's workers"
	switch {
	case slices.ContainsFunc(workerProperties, matches), coarseGrainedOnly && !fineGrained, fineGrainedOnly && fineGrained:
		return ""
	case coarseGrainedOnly:
		reason = "this has no effect in fine-grained mode"
	case fineGrainedOnly:
		reason = "this has no effect in coarse-grained mode"
	}
	for _, e := range programEquivalents {
		if matches(e.property) {
			return reason + "; " + e.instead
		}
	}
	return reason + "; remove it"
}
