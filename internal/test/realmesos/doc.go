// Package realmesos runs a real Apache Mesos 1.11.0, master and agents, as a
// fixture, to verify the embedded Mesos of this project.
//
// Debian 12 has no Mesos package. But the Python package mesos-scheduler
// contains the complete libmesos, including the master and the agent. [Build]
// downloads it (27 MB, with a checksum), creates stubs for shared libraries
// from an older distribution, and compiles small programs around it (source/).
// That takes a few seconds, once. It needs PyPI, amd64, and root for apt-get if
// packages are missing; otherwise, Build returns a fixture.UnavailableError
// that says what is missing. The command executor, the Docker executor and the
// fetcher are replacements in Python. Without root, all tasks run as the
// current user.
//
// [Start] runs Mesos on free ports of 127.0.0.1 and waits until all agents are
// active. By default, it is one process. With Options.Separate, the master and
// each agent are processes that can be killed and restarted with their work
// directories: agents register again and executors reconnect. [Mesos.Close]
// leaves no processes behind, not even an executor that Mesos would keep for 2
// minutes because its framework checkpoints.
//
// With Options.ZooKeeper, three masters elect their leader in a server from
// package fixture. The election and the replicated registry are Mesos' own.
// With [DockerEnv], an agent runs tasks in Docker; package containers has a real
// daemon for that. Such a task does not survive a restart of its agent, because
// the Docker containerizer recovers no executor that speaks HTTP.
//
// Not available: LAUNCH_GROUP (no default executor), TLS, tty sessions, the web
// UI, http URIs through the fetcher cache, and images under the Mesos
// containerizer.
package realmesos
