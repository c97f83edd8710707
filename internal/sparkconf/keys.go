package sparkconf

import (
	"slices"
	"strings"
)

// Type is the type of a property's value.
type Type string

// The types of properties.
const (
	TypeText   Type = "text"
	TypeBool   Type = "boolean"
	TypeInt    Type = "whole number"
	TypeDouble Type = "number"
	TypeTime   Type = "time"
	TypeMemory Type = "memory size"
	TypeList   Type = "list"
	TypeChoice Type = "choice"
)

// Readers is a set of the processes that use a property, as a bit mask.
type Readers uint8

// The readers of a property.
const (
	Dispatcher  Readers = 1 << iota // the dispatcher's own configuration
	Submission                      // the properties sent with a driver
	Application                     // the scheduler backend of an application
	WebUI                           // the dispatcher's pages
)

// Has reports whether r includes all readers in other.
func (r Readers) Has(other Readers) bool { return r&other == other }

// String lists the readers, separated by commas.
func (r Readers) String() string {
	var names []string
	for i, name := range []string{"dispatcher", "submission", "application", "web UI"} {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// Key describes one property: its name, its valid values and its documentation. Property, Text, List and Family embed
// it, and add methods that read the value from a Conf.
type Key struct {
	// Name is the full key or, if it ends with a dot, the prefix of a family of
	// keys.
	Name string
	Type Type
	// Unit is the unit of a plain number in a TypeTime ("s", "ms") or a TypeMemory ("m"; bytes if
	// empty). For other types, it only appears in the documentation.
	Unit string
	// Default is the value if the property is not set; empty if there is no
	// default (or the default is empty).
	Default string
	// Min is the minimum of a number; nil means none.
	Min *float64
	// Max is the maximum of a TypeInt; 0 means math.MaxInt32. Reader.Int enforces it, but Check does not.
	Max int64
	// Choices are the valid values of a TypeChoice.
	Choices []string
	Since   string // the Spark release that added it; "-" if Spark does not declare it; "ext" for an extension
	Readers Readers
	// Doc describes the property in the generated reference. If it contains "{default}", the default is
	// shown there instead of in its own column.
	Doc string
}

// Extension reports whether the key was added by this project, rather than by Spark.
func (k Key) Extension() bool { return k.Since == "ext" }

// Prefix reports whether the key stands for a family of keys.
func (k Key) Prefix() bool { return strings.HasSuffix(k.Name, ".") }

// Keys returns a copy of the table of known `spark.mesos.*` properties, sorted
// by name.
func Keys() []Key { return slices.Clone(keyTable) }

// Declared returns all declared properties, including those outside MesosPrefix, sorted by name.
func Declared() []Key { return slices.Clone(declared) }

// FindKey returns the description of a `spark.mesos.*` property, which may
// belong to a family such as `spark.mesos.driverEnv.<NAME>`.
func FindKey(name string) (Key, bool) {
	if k, ok := exactKeys[name]; ok {
		return k, true
	}
	for _, k := range prefixKeys {
		if len(name) > len(k.Name) && strings.HasPrefix(name, k.Name) {
			return k, true
		}
	}
	return Key{}, false
}

// The tables of keys. They are sorted by init, and never change after it.
var (
	declared   []Key          // filled by the declarations in keytable*.go
	keyTable   []Key          // the declared keys that start with MesosPrefix
	exactKeys  map[string]Key // the single keys of keyTable, by name
	prefixKeys []Key          // the families of keyTable
)

// init runs after all package-level variables are initialized, so it sees every declaration.
func init() {
	slices.SortFunc(declared, func(a, b Key) int { return strings.Compare(a.Name, b.Name) })
	keyTable = slices.DeleteFunc(Declared(), func(k Key) bool { return !strings.HasPrefix(k.Name, MesosPrefix) })
	exactKeys, prefixKeys = splitTable(keyTable, func(k Key) string { return k.Name })
}

// splitTable splits the rows of a table into single keys and families, whose names end with a dot.
func splitTable[R any](table []R, nameOf func(R) string) (exact map[string]R, prefixes []R) {
	exact = make(map[string]R, len(table))
	for _, row := range table {
		if strings.HasSuffix(nameOf(row), ".") {
			prefixes = append(prefixes, row)
		} else {
			exact[nameOf(row)] = row
		}
	}
	return exact, prefixes
}
