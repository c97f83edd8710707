package raftstore

import (
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
)

// opaqueFields returns the stored fields of the state that are only compared with Config.VerifyMarshaled.
func (vf *verifier) opaqueFields() (paths []string) {
	if vf.applier.typed == nil {
		return nil
	}
	program := vf.applier.typed.program
	kinds := make(map[string]reflect.Type)
	for _, k := range program.Kinds {
		kinds[k.Name] = k.Args
	}
	for path, t := range fingerprint.WalkTypes(program.State, kinds) {
		if fingerprint.IsOpaque(t) {
			paths = append(paths, path)
		}
	}
	return paths
}
