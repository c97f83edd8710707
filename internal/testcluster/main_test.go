package testcluster_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

var inVirtualTime = testcluster.InVirtualTime

// subtest runs a subtest in virtual time.
func subtest(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { inVirtualTime(t, test) })
}
