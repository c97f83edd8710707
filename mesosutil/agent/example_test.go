package agent_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// execute is the main function of an executor. The result of each task is its data in upper case.
func execute() error {
	cfg, err := agent.ConfigFromEnv(os.Getenv)
	if err != nil {
		return err
	}
	client, err := agent.New(cfg)
	if err != nil {
		return err
	}
	ctx := context.Background()
	done := make(chan error, 1)
	go func() { done <- client.Run(ctx) }()
	for event := range client.Events() {
		switch event := event.(type) {
		case agent.Launch:
			status := mesos.TaskStatus{TaskID: event.Task.TaskID, State: mesos.TASK_FINISHED.Enum(), Data: bytes.ToUpper(event.Task.Data)}
			go func() { // Update can block until further events are read
				if err := client.Update(ctx, status); err != nil {
					log.Print(err)
				}
			}()
		case agent.Shutdown:
			return nil
		}
	}
	return <-done
}

// When an agent starts this program, it is the executor. Usually, that is a program of its own.
func init() {
	if os.Getenv("EXAMPLE_EXECUTOR") == "" {
		return
	}
	if err := execute(); err != nil {
		panic(err)
	}
	os.Exit(0)
}

// job is the state of a framework that has one task.
type job struct {
	Launched bool
	Result   string
}

var program = backend.Program[job, backend.TaskEvent, bool]{
	Apply: func(j *job, e backend.TaskEvent) (bool, error) {
		j.Launched, j.Result = true, string(e.Result)
		return true, nil
	},
	OnTask:   func(e backend.TaskEvent) backend.TaskEvent { return e },
	HasTasks: func(j *job) bool { return !j.Launched },
	Schedule: func(j *job, offers []backend.WorkerOffer) []backend.TaskDescription {
		if j.Launched || len(offers) == 0 {
			return nil
		}
		return []backend.TaskDescription{{Key: "greet", ExecutorID: offers[0].ExecutorID, Data: []byte("hello")}}
	},
}

// A framework sends a task to the executor, and gets its result.
func Example() {
	var t storetest.Program // in a test, use its *testing.T
	defer t.End()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c := backendtest.Replicate(&t, mesostest.Start(&t, mesostest.Options{}), backend.Config{
		Context: backend.Context{AppName: "upper"},
		Worker:  &backend.Worker{Args: []string{path}, Env: map[string]string{"EXAMPLE_EXECUTOR": "1"}},
	}, program, storetest.Options{Nodes: 1})

	var result string
	err = c.Leader().Inside().Wait(c.Ctx(), func(j *job) bool {
		result = j.Result
		return result != ""
	})
	fmt.Println(result, err)
	// Output: HELLO <nil>
}
