// Package syncutil is for goroutines that may be held up by a disk, the network or a program's own code:
//
//   - [Mutex] may be held during such a wait, and its waiters can give up.
//   - [NewTimedLogger] keeps a blocked log from stopping the goroutines that write to it.
//   - [RunWatched], [Tasks] and [Stall] let a watcher notice that a leader's task is stuck.
package syncutil
