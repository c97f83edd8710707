package lifecycle_test

import (
	"errors"
	"fmt"

	looplab "github.com/looplab/fsm"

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

func ExampleFromEvents() {
	events := looplab.Events{
		{Name: "open", Src: []string{"closed"}, Dst: "open"},
		{Name: "close", Src: []string{"open", "closed"}, Dst: "closed"},
	}
	doors := lifecycle.MustDeclare("door", "closed", lifecycle.FromEvents[string, string](events))

	fmt.Println(doors.Next("closed", "open"))
	fmt.Println(doors.Next("closed", "close"))
	_, err := doors.Next("open", "open")
	fmt.Println(errors.Is(err, lifecycle.ErrIllegalTransition))
	// Output:
	// open <nil>
	// closed <nil>
	// true
}

// An invoice must be paid in full. In a replicated machine, apply calls Fire and returns its error.
func ExampleMachine() {
	type invoice struct {
		State, PaidBy string
		Due           int
	}
	type payment struct {
		From   string
		Amount int
	}
	errTooLittle := errors.New("the payment is too small")

	table := lifecycle.MustDeclare("invoice", "open", []lifecycle.Transition[string, string]{
		{From: []string{"open"}, On: "pay", To: "paid"},
	})
	invoices := lifecycle.MustBind(table, lifecycle.Hooks[string, string, invoice, payment]{
		State: func(i *invoice) *string { return &i.State },
		Guards: map[string]func(invoice, payment) error{
			"pay": func(i invoice, p payment) error {
				if p.Amount < i.Due {
					return errTooLittle
				}
				return nil
			},
		},
		Leave: map[string]func(*invoice, payment){"open": func(i *invoice, _ payment) { i.Due = 0 }},
		Enter: map[string]func(*invoice, payment){"paid": func(i *invoice, p payment) { i.PaidBy = p.From }},
	})

	i := invoice{State: table.Initial(), Due: 30}
	for _, amount := range []int{20, 30, 30} {
		err := invoices.Fire(&i, "pay", payment{"sales", amount})
		fmt.Printf("%+v %v\n", i, err)
	}
	// Output:
	// {State:open PaidBy: Due:30} the payment is too small
	// {State:paid PaidBy:sales Due:0} <nil>
	// {State:paid PaidBy:sales Due:0} invoice: event "pay" does not apply in state paid
}
