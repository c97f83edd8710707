package nodeadmin

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheWarningsOfReleasedNodesAboutAnOutageAreRecognized(t *testing.T) {
	assert.Equal(t, "an outage warns of the member", WarnsOfMember("there is an outage: no master responds"), false)
	assert.Equal(t, "a second warning does", WarnsOfMember("there is an outage: no master responds; also, its disk is slow"), true)
}
