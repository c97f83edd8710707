package dispatcher

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/namedrun"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file has what a named run adds to a submission: the run's key, its name for display, and the fingerprint of its
// job. The state machine compares the fingerprints.

// SubmitRun submits a driver, unless the user's run of this name has a live driver, or has succeeded in this generation.
// Receipt.Run says which was the case. The errors are those of Submit and Replace, and *fsm.RefusedError with
// CodeOtherJob, which comes with a receipt that has the differences.
func (s *Service) SubmitRun(ctx context.Context, run api.NamedRun, sub launch.Submission, req Request) (Receipt, error) {
	if err := run.Validate(); err != nil {
		return Receipt{}, &launch.InvalidError{Key: "run", Reason: err.Error()}
	}
	return s.describeAndSubmit(ctx, sub, submitOptions{run: &run, replace: run.Replace}, req)
}

// storedRun returns a user's run, whose job is d, in the form in which the state stores it.
func (s *Service) storedRun(user string, d *launch.Description, run *api.NamedRun) *fsmpb.NamedRun {
	// The hashes identify the run and the generation. The texts are only for display, and are stored like a driver's name.
	display := func(text string) string {
		named := *d
		named.Name = strings.ToValidUTF8(text, "\uFFFD")
		return s.storedName(&named)
	}
	key := namedrun.Key(user, run.Name)
	generation := sha256.Sum256([]byte(run.Generation))
	return &fsmpb.NamedRun{
		Key: key, Generations: []uint64{binary.BigEndian.Uint64(generation[:])},
		Name: display(run.Name), Generation: display(run.Generation), Job: jobFingerprint(key, d),
	}
}

// runDecisions translates the state machine's result for a named run into the API's terms.
var runDecisions = map[fsm.Code]api.RunDecision{
	fsm.CodeOK:             api.RunStarted,
	fsm.CodeAttached:       api.RunAttached,
	fsm.CodeSucceeded:      api.RunSucceeded,
	fsm.CodeKillingRunning: api.RunStopping,
}

// differencesIn returns the parts in which a submission differs from the job of its run, according to a result that
// is either a decision or fsm.CodeOtherJob. The Message of such a result is a comma-separated list, and not a sentence.
func differencesIn(r *fsmpb.Result) []string {
	if r.Message == "" {
		return nil
	}
	return strings.Split(r.Message, ",")
}

// refuseOtherJob returns the receipt and the error for a result with fsm.CodeOtherJob.
func refuseOtherJob(r *fsmpb.Result) (Receipt, error) {
	out := Receipt{DriverID: r.DriverId, Repeated: r.RepeatedRequest, Differences: differencesIn(r)}
	return out, &fsm.RefusedError{Code: fsm.CodeOtherJob, Message: wording.OtherJob(out.DriverID, out.Differences)}
}

// jobFingerprint returns a hash of each namedrun.Part of d. It uses only what the client has submitted, and no defaults,
// so that every node computes the same. Runs outlive upgrades, so the result must never change.
//
// Nobody is shown the hashes, but backups have them for a week longer than the submission and its secrets. So they are
// short, and salted with the run's key: equal values in two runs have different hashes.
func jobFingerprint(key []byte, d *launch.Description) []uint32 {
	texts := [namedrun.Parts][]string{
		namedrun.Command: {d.Command}, namedrun.Application: {d.AppResource}, namedrun.Class: {d.MainClass},
		namedrun.Arguments: d.Args, namedrun.Queue: {d.Queue},
	}
	for _, v := range d.Environment {
		// Spark's clients pass on these variables of the host that they run on.
		ofHost := strings.HasPrefix(v.Key, "SPARK_") || strings.HasPrefix(v.Key, "MESOS_")
		if !ofHost || v.Key == "SPARK_EXECUTOR_URI" { // that one chooses the job's Spark
			texts[namedrun.Environment] = append(texts[namedrun.Environment], v.Key, v.Value)
		}
	}
	for _, p := range d.Properties {
		if part, counts := partOfProperty(p.Key); counts {
			texts[part] = append(texts[part], p.Key, p.Value)
		}
	}
	hashes := make([]uint32, len(texts))
	for part := range texts {
		h := sha256.New()
		h.Write(key)
		for _, text := range texts[part] {
			fmt.Fprintf(h, "%d:%s", len(text), text)
		}
		hashes[part] = binary.BigEndian.Uint32(h.Sum(nil))
	}
	return hashes
}

// partOfProperty returns the part of a job that a property belongs to, or false if jobFingerprint must skip it.
func partOfProperty(key string) (part namedrun.Part, counts bool) {
	switch key {
	case sparkconf.DriverCommand.Name, sparkconf.Queue.Name: // the description has fields for them
		return 0, false
	case sparkconf.AppName.Name, sparkconf.DriverLabels.Name, sparkconf.TaskLabels.Name: // they only describe the job
		return 0, false
	case sparkconf.KeepFor.Name: // it concerns only the record
		return 0, false
	case sparkconf.Master.Name, sparkconf.DeployMode.Name: // they say how the client has reached the cluster
		return 0, false
	case sparkconf.Jars.Name, sparkconf.Files.Name, sparkconf.Archives.Name, sparkconf.PyFiles.Name, sparkconf.URIs.Name,
		sparkconf.JarsPackages.Name:
		return namedrun.Files, true
	case sparkconf.DriverCores.Name, sparkconf.DriverMemory.Name, sparkconf.ExecutorCores.Name, sparkconf.ExecutorMemory.Name,
		sparkconf.ExecutorInstances.Name, sparkconf.CoresMax.Name:
		return namedrun.Resources, true
	}
	if strings.HasPrefix(key, sparkconf.DriverEnv.Name) || strings.HasPrefix(key, sparkconf.ExecutorEnv.Name) {
		return namedrun.Environment, true
	}
	return namedrun.Properties, true
}
