// Package fsmpb defines how fsm stores log entries and snapshots.
package fsmpb

// Protobuf panics if two files in one program have the same path, so ours includes the import path.
//go:generate protoc --proto_path=github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb=. --go_out=. --go_opt=module=github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb/fsm.proto
