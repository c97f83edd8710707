// Package apphost runs the backends of many Spark applications whose drivers run in other processes, in
// coarse-grained or fine-grained mode. A driver registers its application and requests executors. It
// keeps them when it loses its connection, or when any node dies.
//
// Every node has a Host, which package node creates and package rest serves under /v1/apps.
// Each Host accepts requests and writes them to the log. The leader's also keeps a Mesos
// subscription for each active application, with a framework id of its own. Everything about an
// application is in the log, so the next leader can continue.
//
// Applications do not affect each other: if Mesos refuses one, or no agent can run its
// executors, only that one waits.
//
// # Heartbeats
//
// If nothing is heard from a driver for the failover timeout of its application, the leader stops the
// application and its executors. The leader measures this time with its own clock, and each new leader
// starts from zero. So neither an outage of the cluster nor a wrong clock ends an application. A
// heartbeat that is committed first prevents the stop.
//
// # Fine-grained mode
//
// With spark.mesos.coarse=false, the driver launches tasks instead of requesting executors. It connects
// to the leader with [Host.Tasks], which streams offers and status updates, and replies with
// [Host.AnswerTasks]. This mode requires Config.TaskExecutor.
//
// # Ids
//
// A driver that registers again with the same id and the same content gets the existing
// application. Different content is refused, because the executors were started from the
// original.
package apphost
