// Package localmesos is a small Apache Mesos in one process: a master, optional
// standbys, and agents that run real operating system processes in sandboxes.
// `ha-dispatcher dev` and `ha-dispatcher mesos` run it when no other Mesos is
// available, and tests use it to simulate failures.
//
// # What a scheduler sees
//
// It provides the v1 scheduler API over HTTP, like Mesos 1.11:
//
//   - RecordIO streams of protobuf or JSON, Mesos-Stream-Id, heartbeats, redirects
//     to the leading master, and basic authentication
//   - offers for each framework and role, with filters, REVIVE and SUPPRESS
//   - ACCEPT with LAUNCH, KILL with a grace period, and both kinds of
//     reconciliation
//   - status updates, repeated until they are acknowledged
//   - framework failover, failover timeout and TEARDOWN
//   - agents that are lost, return, or are gone
//   - inverse offers and the unavailability of agents, after POST
//     /maintenance/schedule
//   - agents that an operator drains, deactivates or marks as gone
//   - MESSAGE to and from executors, and SHUTDOWN
//
// Names, reasons and message texts are those of Mesos; master.cpp,
// validation.cpp and http.cpp are the reference. What this project relies on is
// tested on a real Mesos 1.11, too: see contract_test.go.
//
// # Tasks and executors
//
// A task with a CommandInfo runs as its own process, as in Mesos' command
// executor: TASK_STARTING, TASK_RUNNING, and a terminal state.
//
// A task with an ExecutorInfo (type CUSTOM, with a command; DEFAULT is refused
// with TASK_ERROR) belongs to the executor with that id. The agent starts one
// process for each framework and executor id, with the first task that names
// it. The process has its own sandbox and the environment of a real agent
// (MESOS_FRAMEWORK_ID, MESOS_EXECUTOR_ID, MESOS_AGENT_ENDPOINT, MESOS_SANDBOX,
// MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD and so on; with checkpointing also
// MESOS_RECOVERY_TIMEOUT and MESOS_SUBSCRIPTION_BACKOFF_MAX).
//
// Every agent has its own port for POST /api/v1/executor. Executors send
// SUBSCRIBE with whatever is not acknowledged, UPDATE, MESSAGE and HEARTBEAT,
// and receive SUBSCRIBED, LAUNCH, KILL, ACKNOWLEDGED, MESSAGE, SHUTDOWN and
// HEARTBEAT. An executor uses its resources while it runs, in addition to those
// of its tasks, and offers of its agent list it. When it ends, the framework
// gets the same events as in Mesos: FAILURE with the status of wait(2),
// TASK_FAILED with REASON_EXECUTOR_TERMINATED for its tasks, and TASK_DROPPED
// for a task that wants the same executor id while an update of the old
// executor is not acknowledged.
//
// # How it works
//
// [Mesos] protects all state with one mutex and never blocks while holding it.
// So every call is atomic, and the events of a stream are in order. Where Mesos
// sends a message between master and agent, this package calls a method.
//
// The state is divided as in Mesos. The master's records (framework, task,
// offer) are in one value that a failover discards; see master*.go. Agents keep
// their own (agentTask, executor), with the processes and the unacknowledged
// updates, and report them to the next master when they re-register; see
// agent*.go and executor*.go. Streams are queues, drained by the HTTP handler of
// each subscription. The allocator sleeps until something changes.
//
// Each command task and each executor leads its own session. Nothing outlives
// this process, however it ends; see spawner.
//
// # For tests
//
//   - Master failures: [Mesos.FailoverMaster], [Mesos.FailoverTo],
//     [Mesos.StopMaster] and [Mesos.LoseRegistry]
//   - Connections between agents and master: [Mesos.LoseAgent],
//     [Mesos.DisconnectAgent], [Mesos.ReturnAgent] and [Mesos.RemoveAgent]
//   - Agent failures, which executors notice: [Mesos.StopAgent],
//     [Mesos.StartAgent] and [Mesos.RestartAgent]
//   - Connections of schedulers and executors: [Mesos.CutStreams],
//     [Mesos.Silence] and [Faults]
//   - The end of a task: [Mesos.EndTask]
//   - Very many tasks: Options.Simulated
//   - Virtual time: Options.Program and Options.Network
//   - Inspection: [Mesos.Tasks], [Mesos.Executors], [Mesos.Frameworks] and
//     [Mesos.Agents]
//
// The package never imports testing.
//
// # What it deliberately omits
//
// Containers, images and volumes other than secrets (such tasks fail with a clear message),
// task groups and the default executor, dynamic reservations and volumes (such operations
// are dropped), quota, /machine/down and /machine/up, health checks, most of the
// operator API, users (tasks run as the user of this process), TLS, and
// resource isolation: a task can use more than it was allocated.
package localmesos
