package typed

import (
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// CheckableProgram is what storetest.CheckTypes needs from the result of raftstore.MachineFor.
type CheckableProgram interface {
	// ProgramError returns why raftstore.Replicate would refuse the program, or nil.
	ProgramError() error
	DescribeAll(version uint32) *schema.Schema
}

// DescribeAll returns the description of all that the program stores.
func (m *Machine) DescribeAll(version uint32) *schema.Schema {
	roots := m.program.roots()
	if slices.ContainsFunc(m.cfg.Conversions, func(c Conversion) bool { return c.To == m.program.Command }) { // it may lead to kinds
		roots[rootCommand] = m.program.Command
	}
	return schema.Describe(version, roots, m.cfg.Conversions)
}

// CheckUpgrade returns what would keep a release from reading the data of an earlier one as its predecessor does.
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

// CheckRollback returns the limits within which an earlier release can read the states and commands of a later one.
func CheckRollback(later, earlier *schema.Schema) []schema.Finding {
	unknown := schema.Finding{Problem: "must stay unused, because the previous release does not know it"}
	return checkRoots(later, earlier, unknown, func(root, kind string, stored, own *schema.Type) []schema.Finding {
		if strings.HasPrefix(root, rootResult) { // a result stops no node
			return nil
		}
		return schema.CheckRollback(stored, own, kind)
	})
}

type rootCheck func(root, kind string, stored, own *schema.Type) []schema.Finding

// checkRoots calls check for each root of the writer, the state first, and completes the paths.
// unknown is the finding for a command that the reader lacks.
func checkRoots(writer, reader *schema.Schema, unknown schema.Finding, check rootCheck) (all []schema.Finding) {
	for _, root := range slices.Backward(slices.Sorted(maps.Keys(writer.Roots))) {
		var found []schema.Finding
		what, kind, _ := strings.Cut(root, " ")
		if stored := writer.Roots[root].Type; reader.Roots[root] != nil {
			found = check(root, kind, stored, reader.Roots[root].Type)
		} else if what == rootCommand && stored.String() != "raftstore.Command" { // that one is only there for its conversions
			found = []schema.Finding{unknown}
		}
		for _, f := range found {
			f.Path = root + f.Path
			all = append(all, f)
		}
	}
	return all
}
