package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
)

// wholeKey matches a property's name, or the prefix of a family, but not a message that mentions one.
var wholeKey = regexp.MustCompile(`^spark(\.[A-Za-z]\w*)+[.=]?$`)

// otherLiterals are allowed in the product's code. They look like keys, but are not.
var otherLiterals = []string{
	"spark.auth", "spark.rpc", "spark.network", "spark.ssl", // prefixes that an executor needs at startup
	sparkconf.MesosPrefix,
}

func isDeclared(name string) bool {
	return slices.ContainsFunc(sparkconf.Declared(), func(k sparkconf.Key) bool { return k.Name == name })
}

// The product refers to properties by their typed keys. Exported constants, and mesosutil, which cannot
// import sparkconf, must spell out a key, so those have to match a declaration.
func TestPropertiesAreDeclaredOnce(t *testing.T) {
	matched := 0
	eachGoFile(t, func(path string, content []byte) {
		path = filepath.ToSlash(path)
		if isTest, _ := filepath.Match("*_test.go", filepath.Base(path)); isTest ||
			Within(path, "internal/sparkconf", "internal/test", "internal/testcluster", "examples") {
			return
		}
		for _, l := range keyLiterals(t, content) {
			switch {
			case slices.Contains(otherLiterals, l.key):
			case !l.exported && !Within(path, "mesosutil"):
				t.Errorf("%s:%d: use the typed key from package sparkconf instead of %q", path, l.line, l.key)
			case !isDeclared(l.key):
				t.Errorf("%s:%d: %q is not declared in package sparkconf", path, l.line, l.key)
			default:
				matched++
			}
		}
	})
	if matched < 20 {
		t.Errorf("only %d constants were found", matched)
	}
}

type keyLiteral struct {
	key      string
	line     int
	exported bool // it is the value of an exported constant
}

func keyLiterals(t *testing.T, source []byte) (found []keyLiteral) {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	exported := make(map[ast.Expr]bool)
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GenDecl:
			for _, spec := range n.Specs {
				if spec, ok := spec.(*ast.ValueSpec); ok && n.Tok == token.CONST {
					for i, value := range spec.Values {
						exported[value] = spec.Names[i].IsExported()
					}
				}
			}
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil && wholeKey.MatchString(text) {
				found = append(found, keyLiteral{text, fset.Position(n.Pos()).Line, exported[n]})
			}
		}
		return true
	})
	return found
}

func TestKeyLiteralsAreFound(t *testing.T) {
	got := keyLiterals(t, []byte(`package p
const Key, key = "spark.a", "spark.mesos.b"
var Flag, message = "spark.mesos.c=" + "1", "spark.mesos.d is not set" // "spark.mesos.e"
`))
	if want := []keyLiteral{{"spark.a", 2, true}, {"spark.mesos.b", 2, false}, {"spark.mesos.c=", 3, false}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// mesosutil builds the keys of secrets from parts.
func TestKeysOfSecretsAreDeclared(t *testing.T) {
	for _, target := range []string{"driver", "executor"} {
		var keys []string
		_, err := mesosutil.ParseSecrets(func(key string) (string, bool) {
			keys = append(keys, key)
			return "", false
		}, target)
		if err != nil {
			t.Errorf("%s: got the error %v, want none", target, err)
		} else if len(keys) == 0 {
			t.Errorf("%s: looked up no properties, want some", target)
		} else if slices.ContainsFunc(keys, func(key string) bool { return !isDeclared(key) }) {
			t.Errorf("%s: looked up %q, want only declared properties", target, keys)
		}
	}
}

// These defaults are exported, or belong to packages that cannot import sparkconf.
func TestExportedDefaultsMatchTheDeclarations(t *testing.T) {
	policy := fsm.DefaultPolicy()
	for name, pair := range map[string][2]any{
		sparkconf.Queue.Name:                  {sparkconf.Queue.Default, launch.DefaultQueue},
		sparkconf.AppFailoverTimeout.Name:     {sparkconf.AppFailoverTimeout.DefaultValue(), backend.DefaultFailoverTimeout},
		sparkconf.RejectOffer.Name:            {sparkconf.RejectOffer.DefaultValue(), mesosutil.DefaultRefuse},
		sparkconf.DriverOverheadFactor.Name:   {sparkconf.DriverOverheadFactor.DefaultValue(), mesosutil.DefaultMemoryOverheadFactor},
		sparkconf.ExecutorOverheadFactor.Name: {sparkconf.ExecutorOverheadFactor.DefaultValue(), mesosutil.DefaultMemoryOverheadFactor},
		sparkconf.ReconcileInterval.Name: {
			sparkconf.ReconcileInterval.DefaultValue(), framework.TimingWithDefaults(framework.Timing{}).ReconcileEvery,
		},
		sparkconf.RetainedDrivers.Name: {sparkconf.RetainedDrivers.DefaultValue(), int64(policy.RetainedDrivers)},
		sparkconf.RetryWaitMax.Name:    {sparkconf.RetryWaitMax.DefaultValue(), int64(policy.RetryWaitMaxS)},
		sparkconf.RequestsKept.Name:    {sparkconf.RequestsKept.DefaultValue(), int64(policy.DedupWindow)},
	} {
		if pair[0] != pair[1] {
			t.Errorf("%s is declared with the default %v, but the code has %v", name, pair[0], pair[1])
		}
	}

	got, err := shuffle.FromProperties(map[string]string{sparkconf.ShufflePort.Name: sparkconf.ShufflePort.Default})
	if want := shuffle.DefaultConfig(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the shuffle service is declared with the defaults %+v (%v), but DefaultConfig has %+v", got, err, want)
	}

	image := sparkconf.New(map[string]string{sparkconf.DockerImage.Name: "spark"})
	implicit, err := mesosutil.ParseContainer(image.Lookup)
	if err != nil {
		t.Fatal(err)
	}
	explicit, err := mesosutil.ParseContainer(image.With(map[string]string{
		sparkconf.Containerizer.Name: sparkconf.Containerizer.Default, sparkconf.DockerForcePull.Name: sparkconf.DockerForcePull.Default,
	}).Lookup)
	assert.NoError(t, err)
	if !reflect.DeepEqual(explicit.Info(), implicit.Info()) {
		t.Errorf("the container with the declared defaults: got %+v, want that with the defaults of mesosutil, %+v", explicit, implicit)
	}
}
