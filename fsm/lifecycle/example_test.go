package lifecycle_test

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
)

// Each job holds its state, and one table serves them all.
func ExampleDeclare() {
	type state string
	type event string
	const (
		queued, running, done state = "queued", "running", "done"
		claim, expire, finish event = "claim", "expire", "finish"
	)
	jobs, err := lifecycle.Declare("job", queued, []lifecycle.Transition[state, event]{
		{From: []state{queued}, On: claim, To: running},
		{From: []state{running}, On: expire, To: queued},
		{From: []state{running}, On: finish, To: done},
	})
	if err != nil {
		fmt.Println(err)
		return
	}

	job := jobs.Initial()
	for _, e := range []event{claim, finish, expire} {
		job, err = jobs.Next(job, e)
		fmt.Println(job, err)
	}
	fmt.Print(jobs.Mermaid())
	// Output:
	// running <nil>
	// done <nil>
	// done job: event "expire" does not apply in state done
	// stateDiagram-v2
	//     [*] --> queued
	//     queued --> running: claim
	//     running --> queued: expire
	//     running --> done: finish
}
