// Package testutil has helpers for tests of any package:
//
//   - [WaitUntil] waits for a condition instead of sleeping.
//   - [Slow] and [Sample] keep `make test` short.
//   - [LogBuffer] keeps a log that a test reads while it is being written.
//   - [Filled] sets every field of a record, for tests of code that copies records.
//   - [Processes], [IsAlive] and [IsStopped] look at other processes.
package testutil
