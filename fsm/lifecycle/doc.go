// Package lifecycle declares the states that a record can be in, and the events that move it
// between them. It is deterministic, so the apply function of a replicated machine can use it.
//
// [Declare] and [MustDeclare] build a [Table] from transitions between states of your own type,
// such as strings or integers. They reject ambiguous transitions and unreachable states.
// [FromEvents] takes the transitions from a table for github.com/looplab/fsm. Keep the Table in a
// package-level variable and the state in each record. [Table.Next] returns the state after an
// event, and [Table.Mermaid] draws the diagram.
//
// # Guards and callbacks
//
// [Bind] and [MustBind] combine a Table with [Hooks]: guards that can refuse an event, actions
// for events, and callbacks for leaving and entering states. [Machine.Fire] has looplab/fsm run them on
// a record, and [Machine.Accepted] lists the events that a record accepts now.
//
// # Changing a lifecycle
//
// Tables and hooks are part of your program, not of the log. If a later version answers the same
// event in the same state differently, old entries replay differently, so add a new event instead.
package lifecycle
