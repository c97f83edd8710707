// Package specpb defines how a driver's specification is stored. Functions such as [Property] and [Filter] work on the
// stored bytes, without decoding all of them.
package specpb

// Protobuf panics if two files in one program have the same path, so ours includes the import path.
//go:generate protoc --proto_path=github.com/ha-dispatcher/ha-dispatcher/internal/specpb=. --go_out=. --go_opt=module=github.com/ha-dispatcher/ha-dispatcher/internal/specpb github.com/ha-dispatcher/ha-dispatcher/internal/specpb/spec.proto
