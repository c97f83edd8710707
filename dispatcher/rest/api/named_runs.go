package api

import (
	"errors"
	"fmt"
)

// NamedRun has the parameters of POST /v1/runs.
type NamedRun struct {
	// Name identifies the work among that of the same user. It can be any text of up to 4,096 bytes.
	Name string
	// Generation is any such text, or empty. A run that has succeeded is repeated only for another generation.
	Generation string
	// Supersede kills a live driver of another generation, instead of attaching to it. The decision is then RunStopping.
	Supersede bool
	// Replace makes a new driver a replacement, as in POST /v1/replacements.
	Replace bool
}

// Validate checks the lengths of the name and the generation.
func (r NamedRun) Validate() error {
	const maxBytes = 4096
	if r.Name == "" {
		return errors.New("the run's name is missing")
	}
	if len(r.Name) > maxBytes || len(r.Generation) > maxBytes {
		return fmt.Errorf("a run's name and generation can have at most %d bytes each; use a hash of a longer text", maxBytes)
	}
	return nil
}

// RunDecision says what the cluster has done about a NamedRun.
type RunDecision string

// The decisions. Only RunStarted creates a driver.
const (
	RunStarted   RunDecision = "started"
	RunAttached  RunDecision = "attached"  // the run's driver is live
	RunSucceeded RunDecision = "succeeded" // it has finished
	RunStopping  RunDecision = "stopping"  // it is being killed; wait for its end, and ask again with a new idempotency key
)
