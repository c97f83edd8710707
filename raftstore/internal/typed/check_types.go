package typed

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// This file compares several releases of a program: their schemas for storetest.CheckTypes, and their states for
// storetest.CheckLogic.

// Of returns the Machine within a result of raftstore.MachineFor.
func Of(machine any) *Machine { return machine.(interface{ self() *Machine }).self() }

func (m *Machine) self() *Machine { return m }

// Program returns what the machine runs. The caller must not change it.
func (m *Machine) Program() *Program { return &m.program }

// KindNames returns the names of the program's kinds.
func (m *Machine) KindNames() (names []string) {
	for _, k := range m.program.Kinds {
		names = append(names, k.Name)
	}
	return names
}

// StateIn returns the program's state in a snapshot of any release, converted to this release's type, and without the
// bodies of the messages in its outboxes. It replaces the machine's own state.
func (m *Machine) StateIn(snapshot []byte) (any, error) {
	if err := m.Restore(bytes.NewReader(snapshot)); err != nil {
		return nil, err
	}
	for _, o := range m.program.Outboxes {
		o.ClearBodies(m.value)
	}
	return m.value, nil
}

// DescribeAll returns one schema for everything that the program stores.
func (m *Machine) DescribeAll(version uint32) *schema.Schema {
	roots := m.program.roots()
	// In a program with kinds, a conversion to the command type reads the commands from before it had kinds.
	if slices.ContainsFunc(m.cfg.Conversions, func(c Conversion) bool { return c.To == m.program.Command }) {
		roots[rootCommand] = m.program.Command
	}
	return schema.Describe(version, roots, m.cfg.Conversions)
}

// CheckUpgrade returns the findings that would keep the release reader from reading the data of the release earlier.
// predecessor is the release just before reader, and reader must also convert or drop whatever predecessor does.
func CheckUpgrade(earlier, predecessor, reader *schema.Schema) []schema.Finding {
	unknown := schema.Finding{Problem: "is not registered", Remedy: "keep registering or converting it, because the log may hold it"}
	return checkRoots(earlier, reader, unknown, func(root, kind string, stored, own *schema.Type) []schema.Finding {
		found := schema.Check(stored, own, kind, strings.HasPrefix(root, rootResult))
		if before := predecessor.Roots[root]; len(found) == 0 && before != nil && predecessor != earlier {
			return schema.CheckIntermediate(stored, before.Type, own, kind)
		}
		return found
	})
}

// CheckRollback returns the limits within which the release earlier can read the states and commands of the release
// later.
func CheckRollback(later, earlier *schema.Schema) []schema.Finding {
	unknown := schema.Finding{Problem: "must stay unused, because the previous release does not know it"}
	return checkRoots(later, earlier, unknown, func(root, kind string, stored, own *schema.Type) []schema.Finding {
		if strings.HasPrefix(root, rootResult) { // an unreadable result stops no node
			return nil
		}
		return schema.CheckRollback(stored, own, kind)
	})
}

// rootCheck compares the writer's type for a root (stored) with the reader's (own). kind is "" unless the root belongs
// to one.
type rootCheck func(root, kind string, stored, own *schema.Type) []schema.Finding

// checkRoots calls check for each root that writer and reader share, and prefixes the paths of the findings with the
// root's name. The roots are taken in reverse alphabetical order, which puts the state first. unknown is the finding
// for a command that reader lacks.
func checkRoots(writer, reader *schema.Schema, unknown schema.Finding, check rootCheck) (all []schema.Finding) {
	for _, root := range slices.Backward(slices.Sorted(maps.Keys(writer.Roots))) {
		var found []schema.Finding
		what, kind, _ := strings.Cut(root, " ")
		if stored := writer.Roots[root].Type; reader.Roots[root] != nil {
			found = check(root, kind, stored, reader.Roots[root].Type)
		} else if what == rootCommand && stored.String() != "raftstore.Command" {
			// A root of that type holds no data of its own; DescribeAll only adds it for its conversions.
			found = []schema.Finding{unknown}
		}
		for _, f := range found {
			f.Path = root + f.Path
			all = append(all, f)
		}
	}
	return all
}
