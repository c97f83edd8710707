package main

import (
	"os"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/registry"
)

func writeShuffle(dir string) {
	local, err := os.MkdirTemp("", "shuffle-")
	check(err)
	defer os.RemoveAll(local)
	r, err := registry.Open(registry.Config{Path: filepath.Join(dir, "shuffle-registrations.db")})
	check(err)
	_, err = r.RegisterDriver("app-1", time.Hour.Milliseconds())
	check(err)
	for app, executors := range map[string][]string{"app-1": {"0", "1", "2"}, "app-2": {"0"}} {
		for _, id := range executors {
			blocks := filepath.Join(local, "blockmgr-"+app+"-"+id)
			check(os.Mkdir(blocks, 0o755))
			_, err = r.RegisterExecutor(app, id, []string{blocks}, 64, "org.apache.spark.shuffle.sort.SortShuffleManager", -1)
			check(err)
		}
	}
	check(r.Close())
}
