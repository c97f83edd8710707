package fsm

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheTextsThatReleasesHaveStoredAsCodesAreUnchanged(t *testing.T) {
	assert.Equal(t, "cancelledReason", cancelledReason, "its backfill was cancelled")
	assert.Equal(t, "leaveForDrain", leaveForDrain, "an operator drained its agent (DRAIN_AGENT)")
	assert.Equal(t, "leaveForMaintenance", leaveForMaintenance, "its agent is scheduled for maintenance")
	assert.Equal(t, "RetiredReason", fsmpb.RetiredReason, "this cluster was retired by 'ha-dispatcher migrate --rollback'; "+
		"use the old dispatcher, or see 'ha-dispatcher cluster reinstate --help'")
	assert.Equal(t, "drillReason", drillReason, "this cluster is only for a restore drill, so it stays away from Mesos; "+
		"delete it when you are done, or see 'ha-dispatcher cluster reinstate --help' if it is to replace a lost cluster")
	assert.Equal(t, "OwnerCheckMessage", frameworkid.OwnerCheckMessage,
		"checking that no other cluster owns the framework; this can take some seconds")
}
