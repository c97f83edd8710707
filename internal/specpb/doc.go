// Package specpb defines how a driver's specification is stored.
package specpb

// Protobuf panics if two files in one program have the same path, so ours includes the import path.
//go:generate protoc --proto_path=github.com/ha-dispatcher/ha-dispatcher/dispatcher/specpb=. --go_out=. --go_opt=module=github.com/ha-dispatcher/ha-dispatcher/dispatcher/specpb github.com/ha-dispatcher/ha-dispatcher/dispatcher/specpb/spec.proto
