package dispatcher

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file reads the output of tasks from their sandboxes, for clients and for the diagnosis of failures.

// ErrNoOutput means that Mesos does not have the output of a task: it has not started, its
// sandbox was deleted, or its agent is gone.
var ErrNoOutput = mesosapi.ErrNotFound

// FileOf locates a file of an attempt, such as its stdout. frameworkID is the id of the dispatcher's
// current framework.
func FileOf(a *fsm.Attempt, frameworkID, name string) mesosapi.TaskFile {
	return mesosapi.TaskFile{FrameworkID: query.LaunchedBy(a, frameworkID), AgentID: a.AgentID, TaskID: a.TaskID, Name: name}
}

// Output returns the contents of a task's file from offset on, at most 64 KiB, and the size of the file. Errors:
// ErrNoOutput, or the reason why the agent did not respond in time.
func (s *Service) Output(ctx context.Context, f mesosapi.TaskFile, offset int64) (data []byte, size int64, err error) {
	if s.cfg.ReadFile == nil {
		return nil, 0, errors.New("this node is not configured to read the output of tasks")
	}
	// Mesos' fetcher logs the URLs of uploaded files. Their token is valid until the task starts, so hide the output
	// until then.
	if s.isFetchingUploads(f.TaskID) {
		return nil, 0, ErrNoOutput
	}
	return s.cfg.ReadFile(ctx, f, offset)
}

// readTail returns the last mesosapi.PageSize bytes of a file. It retries for readRetryTime, but not if the file does
// not exist. It never cuts a read short, because mesosapi.Client learns from long reads to give a slow master or agent more time.
func (s *Service) readTail(ctx context.Context, file mesosapi.TaskFile) (string, error) {
	began := time.Now()
	for {
		_, size, err := s.Output(ctx, file, math.MaxInt64) // only to learn the size
		var tail []byte
		if err == nil {
			tail, _, err = s.Output(ctx, file, max(0, size-mesosapi.PageSize))
		}
		if err == nil || errors.Is(err, mesosapi.ErrNotFound) || time.Since(began) > readRetryTime || !retry.Sleep(ctx, readRetryDelay) {
			return string(tail), err
		}
	}
}
