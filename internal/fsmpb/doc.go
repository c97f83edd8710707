// Package fsmpb defines how fsm stores log entries and snapshots: the messages, the numbers of the commands, their
// results, and the values that fields may hold, such as the states of tasks.
package fsmpb

// Protobuf panics if two files in one program have the same path, so ours includes the import path.
//go:generate protoc --proto_path=github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb=. --go_out=. --go_opt=module=github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb/fsm.proto
