// Package spark has what the dispatcher and the backends both need to know about Spark's processes. Only [ClassDataDir]
// does I/O.
//
//   - Containers: [CheckContainer] rejects settings that cannot work, and other functions prepare a container's ports, sandbox and
//     secrets.
//   - Class data: [ClassDataOfDriver] and [ClassDataOfExecutor] return commands that make a JVM start faster.
//   - The plug-in's protocol: [TaskMessage] and [TaskAnswer] carry fine-grained tasks, and [HeartbeatCommitInterval]
//     times an application's heartbeats.
package spark
