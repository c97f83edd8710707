package typed

import (
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// Checked is what storetest.CheckTypes needs from the result of raftstore.MachineFor.
type Checked interface {
	// Mistake returns why raftstore.Replicate would refuse the program, or nil.
	Mistake() error
	DescribeAll(version uint32) *schema.Schema
	CheckUpgrade(earlier *schema.Schema) []schema.Finding
}

// DescribeAll returns the description of all that the program stores.
func (m *Machine) DescribeAll(version uint32) *schema.Schema {
	return schema.Describe(version, m.program.roots(), m.cfg.Conversions)
}

// CheckUpgrade returns what would keep this release from reading the data of one that DescribeAll has described.
func (m *Machine) CheckUpgrade(earlier *schema.Schema) []schema.Finding {
	own := m.program.roots()
	own[rootCommand] = m.program.Command // a conversion may lead to kinds
	return checkRoots(earlier, func(root, kind string, stored *schema.Type) ([]schema.Finding, bool) {
		if own[root] == nil {
			return nil, false
		}
		return schema.NewReader(own[root], kind, m.cfg.Conversions, nil).Check(stored, strings.HasPrefix(root, rootResult)), true
	})
}

// CheckRollback returns what would keep an earlier release from reading the states and commands of a later one.
func CheckRollback(later, earlier *schema.Schema) []schema.Finding {
	return checkRoots(later, func(root, kind string, stored *schema.Type) ([]schema.Finding, bool) {
		if earlier.Roots[root] == nil || strings.HasPrefix(root, rootResult) { // a result stops no node
			return nil, false
		}
		return schema.Check(stored, earlier.Roots[root].Type, kind), true
	})
}

// checkRoots calls check for each root of the writer, and completes the paths.
func checkRoots(writer *schema.Schema, check func(root, kind string, t *schema.Type) (_ []schema.Finding, known bool)) []schema.Finding {
	var all []schema.Finding
	for _, root := range slices.Sorted(maps.Keys(writer.Roots)) {
		what, kind, _ := strings.Cut(root, " ")
		found, known := check(root, kind, writer.Roots[root].Type)
		if !known && what == rootCommand {
			found = []schema.Finding{{Problem: "is not registered", Remedy: "keep registering that kind, because the log may hold it"}}
		}
		for _, f := range found {
			f.Path = root + f.Path
			all = append(all, f)
		}
	}
	return all
}
