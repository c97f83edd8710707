package sparkfixture

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

const progressInterval = 3 * time.Second

// watchDownload reports the size of the download in dir each time that it has grown, until stop is called.
func watchDownload(dir string, report func(string)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		var reported int64
		for retry.Sleep(ctx, progressInterval) {
			if megabytes := largestFileSize(dir) / 1e6; megabytes > reported {
				reported = megabytes
				report(fmt.Sprintf("%d MB downloaded", megabytes))
			}
		}
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}

// largestFileSize returns the size of the largest file below dir. That is the archive, wherever pip keeps it.
func largestFileSize(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return fs.SkipDir // pip has removed it meanwhile
		}
		if info, err := entry.Info(); err == nil {
			size = max(size, info.Size())
		}
		return nil
	})
	return size
}
