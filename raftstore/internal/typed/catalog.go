package typed

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// The names of the roots in a description. With kinds, the last two are followed by a space and the kind's name.
const (
	rootState   = "state"
	rootCommand = "command"
	rootResult  = "result"
)

// catalog has the descriptions of this release, and those of others that this process has seen.
type catalog struct {
	state *schema.Schema
	// commands covers the results too. So a node with the writer's id need not describe its answers.
	commands *schema.Schema
	byID     sync.Map
}

func newCatalog(p Program, cfg Config) *catalog {
	ofState, ofCommands := p.roots(), p.roots()
	delete(ofCommands, rootState)
	maps.DeleteFunc(ofState, func(name string, _ reflect.Type) bool {
		return name != rootState && (p.Timers == nil || !strings.HasPrefix(name, rootCommand+" "))
	})
	c := &catalog{state: cfg.describe(ofState), commands: cfg.describe(ofCommands)}
	c.byID.Store(c.state.ID, c.state)
	c.byID.Store(c.commands.ID, c.commands)
	return c
}

func (p Program) roots() map[string]reflect.Type {
	roots := map[string]reflect.Type{rootState: p.State}
	if len(p.Kinds) == 0 {
		roots[rootCommand], roots[rootResult] = p.Command, p.Result
	}
	for _, k := range p.Kinds {
		roots[rootCommand+" "+k.Name], roots[rootResult+" "+k.Name] = k.Args, k.Result
	}
	return roots
}

func (cfg Config) describe(roots map[string]reflect.Type) *schema.Schema {
	return schema.Describe(cfg.Version, roots, cfg.Conversions)
}

func (c *catalog) isOwn(id string) bool { return id == c.state.ID || id == c.commands.ID }

// find returns nil for an unknown id.
func (c *catalog) find(id string) *schema.Schema {
	found, _ := c.byID.Load(id)
	s, _ := found.(*schema.Schema)
	return s
}

// learn adds a description, unless it is empty or known.
func (c *catalog) learn(id string, description []byte) error {
	if len(description) == 0 || c.find(id) != nil {
		return nil
	}
	s, err := schema.Parse(description)
	if err != nil {
		return fmt.Errorf("%w: %w", errs.ErrDataLoss, err)
	}
	c.byID.LoadOrStore(id, s)
	return nil
}

// root returns a type in the description with that id.
func (c *catalog) root(id, name string) (*schema.Type, error) {
	s := c.find(id)
	if s == nil || s.Roots[name] == nil {
		return nil, errors.New("its writer has described no such type")
	}
	return s.Roots[name].Type, nil
}

// describe adds the descriptions that a snapshot in format 2 refers to. Those of results are among its hints.
func (c *catalog) describe(s *snapshot) {
	s.Types, s.Fence2 = map[string]json.RawMessage{c.state.ID: c.state.JSON}, "needs raftstore 0.7.0"
	add := func(id string) {
		if s.Types[id] == nil && schema.IsID(id) {
			s.Types[id] = c.find(id).JSON
		}
	}
	for _, id := range s.AnnouncedSchemas {
		add(id)
	}
	for _, k := range s.Keys {
		add(k.TypeHash)
	}
}

// learnFrom is the inverse of describe.
func (c *catalog) learnFrom(s snapshot) error {
	for id, description := range s.Types {
		if err := c.learn(id, description); err != nil {
			return err
		}
	}
	unknown := func(id string) bool { return schema.IsID(id) && c.find(id) == nil }
	if slices.ContainsFunc(s.AnnouncedSchemas, unknown) || slices.ContainsFunc(s.Keys, func(k *usedKey) bool { return unknown(k.TypeHash) }) {
		return errors.New("the snapshot lacks a description of types")
	}
	return nil
}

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
