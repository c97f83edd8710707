package sparkfixture

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestADownloadIsReportedOnlyWhenItHasGrown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		archive := filepath.Join(dir, "pyspark.tar.gz")
		assert.NoError(t, os.WriteFile(archive, nil, 0o600))
		var reports []string
		stop := watchDownload(dir, func(line string) { reports = append(reports, line) })
		time.Sleep(progressInterval / 2)
		for _, megabytes := range []int64{0, 20, 20, 45} {
			assert.NoError(t, os.Truncate(archive, megabytes*1e6))
			time.Sleep(progressInterval)
		}
		stop()
		assert.Elements(t, "the reports", reports, []string{"20 MB downloaded", "45 MB downloaded"})
	})
}
