// Package mesossize measures what is sent to Mesos, as Mesos encodes it. It is pure.
//
// Linux refuses to start a process with an argument or environment variable of 128 KiB or more, yet the programs
// of a Mesos agent (1.7 to 1.11) pass whole messages to each other that way, as JSON:
//
//	MESOS_FETCHER_INFO               the URIs
//	MESOS_CONTAINERIZER_LAUNCH_INFO  the command of a custom executor, and the environment
//	--launch_info                    the CommandInfo of a task, and the environment once more
//
// The Docker containerizer passes the command and each variable as a separate argument.
//
// [LargestExecArg] measures these, so that a task that no agent could start is rejected with an explanation.
//
// Calls to the master have a limit too. [Budget] and [Split] keep them within [MaxBatch].
package mesossize
