package zkmigrate

import (
	"errors"
	"path"
	"strconv"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

func TestEveryWriteOfADispatcherToARealZooKeeperIsNoticed(t *testing.T) {
	server := fixture.RequireZooKeeper(t)
	conn := dial(t, server)
	defer conn.Close()
	const driver = "/driver-20261122141146-0003"
	replace := func(at string) error { return errors.Join(conn.Delete(at), conn.Create(at, []byte("new"))) }
	for i, c := range []struct {
		name    string
		write   func(dir string) error
		changed bool
	}{
		{"nothing", func(string) error { return nil }, false},
		{"a node elsewhere", func(dir string) error { return conn.Create(dir+"/other", nil) }, false},
		{"a new framework", func(dir string) error { return replace(path.Join(dir, frameworkIDNode)) }, true},
		{"a queued driver", func(dir string) error { return conn.Create(path.Join(dir, dirQueue)+driver, nil) }, true},
		{"a launched driver", func(dir string) error { return conn.Create(path.Join(dir, dirLaunched)+driver, nil) }, true},
		{"a deleted driver", func(dir string) error { return conn.Delete(path.Join(dir, dirRetry) + driver) }, true},
		{"a rewritten driver", func(dir string) error { return replace(path.Join(dir, dirRetry) + driver) }, true},
	} {
		source := options(server, "/tree"+strconv.Itoa(i)).Source
		store(t, server, source.Dir, sample(t, "3.5.1"))
		tree, err := readTree(t.Context(), source, func(int, int) {})
		assert.NoError(t, err)
		assert.NoError(t, c.write(source.Dir))
		again, err := rereadTree(t.Context(), source, tree, func(int, int) {})
		assert.NoError(t, err)
		if changed, fetched := Changed(tree, again), again != tree; changed != c.changed || fetched != c.changed {
			t.Errorf("after %s: changed = %v and fetched again = %v, want %v", c.name, changed, fetched, c.changed)
		}
	}
}
