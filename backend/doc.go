// Package backend implements Spark's client mode on Mesos, as a library. Coarse keeps the requested
// number of executors running for an application; Fine runs each task of an application as a Mesos
// task. Both continue when the process that runs them dies.
//
// # Which way to take
//
//   - To run Spark applications, you need no Go. Start the dispatcher's nodes, and give Spark the
//     plug-in; see docs/applications.md.
//   - To write a framework of your own, call [Replicate] with a [Program]. It opens the log, and
//     keeps your state there too; see docs/library/frameworks.md.
//   - If your scheduler keeps its state elsewhere, open a log yourself, and call [New] for executors
//     or [NewFine] for tasks, as shown below.
//   - If your program chooses its backend by master URL, as Spark does, register [MesosManager],
//     a [ClusterManager], with [Managers]. It calls New or NewFine for you.
//
// Package backendtest runs a cluster of backends inside a test.
//
// # A backend on your own log
//
// In Spark, the scheduler backend is part of the driver, and executors die with it. Here, the
// requested and the running executors are replicated state:
//
//	state := fsm.New()
//	store, err := raftstore.Open(ctx, cfg, replica.Machine{State: state})
//	app, err := backend.New(backend.Config{State: state, Log: store, Master: "mesos1:5050", Context: sc})
//	err = app.Start(ctx)
//	err = app.RequestTotalExecutors(ctx, backend.Totals{Executors: 4})
//
// Run this on three nodes. The leader subscribes to Mesos. When it dies, another node
// subscribes with the same framework id, finds the executors in its log and in Mesos, and
// continues. Executors do not notice.
//
// # Guarantees
//
// A request that returned without an error is carried out, even if a node fails. Nothing is
// sent to Mesos before the intent is committed, and no status is acknowledged before it is
// committed. An executor id is never used twice.
//
// # Differences from Spark
//
// Settings, placement, the executor's command, container and labels, and the log
// messages follow MesosCoarseGrainedSchedulerBackend of Spark 3.5. These known defects are
// fixed:
//
//   - An excluded agent is used again after spark.excludeOnFailure.timeout (1 h).
//   - A failure counts once, and not at all if the launch never reached the agent, or if the
//     agent restarted or was unreachable.
//   - Executors survive a restart of their agent, unless spark.mesos.executor.checkpoint is false.
//   - A higher total asks Mesos for offers at once. Offers are suppressed when no executors
//     are wanted.
//   - Resource profiles are respected.
//   - Registration with the shuffle service is retried.
//   - The failover timeout is DefaultFailoverTimeout, not 0.
//
// An application can also have a Launcher, which receives its state as Spark's launcher
// library does, and a TokenSource, from which the leader obtains and renews delegation tokens.
//
// # Fine-grained mode
//
// Fine is used with spark.mesos.coarse=false. It runs one Mesos executor per agent, whose id is
// that of the agent. Each task of the application's task scheduler, a FineScheduler, becomes a
// Mesos task on it:
//
//	app, err := backend.NewFine(backend.Config{State: state, Log: store, Master: m, Context: sc, Scheduler: ts})
//
// On the leader, the scheduler receives Mesos offers and returns tasks. The intents are
// committed before the tasks are sent, but without the data of the tasks: if a task is lost on
// the way, the scheduler is told and must launch it again with a new id. A status is committed,
// passed to the scheduler, and then acknowledged, so Mesos repeats a result until the scheduler
// has seen it. There is no time limit for that: the end of a task is reported without its data only once Mesos
// says that the task is unknown, gone or unreachable. The next leader first tells its scheduler what
// is running (Adopt). If you lack the result of a task that it lists as ended, pass its id to Fine.Running.
// A scheduler that stores its progress elsewhere must record a result before StatusUpdate returns, and expect
// to be given it again. A Program needs none of this.
//
// It follows MesosFineGrainedSchedulerBackend of Spark, except where that loses work or gets
// stuck:
//
//   - Offers of the same agent are combined.
//   - An executor is added once. One with outdated settings is replaced.
//   - A failed task does not end its executor, and the end of an executor does not discard
//     results that are still on the way.
//   - Task ids that are not numbers are refused.
//
// Leave raftstore.Config.Version at 0, which stands for fsm.CommandVersion.
package backend
