package rest

import (
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestUsageOfAPrivateQueueIsServedOnlyToInsiders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTeams(t)
		const path = "/v1/usage?from=2023-01-01&by=queue,user"
		assert.Contains(t, c.ask("mia", "GET", path, ""), `"queue":"finance","user":"olga"`)
		assert.Contains(t, c.ask("mia", "GET", path+"&format=csv", ""), "text/csv", "\nfinance,olga,", "not-begun: what ended before")
		for who, standing := range standings {
			if standing == outsider {
				assert.NotContains(t, c.ask(who, "GET", path, "")+c.ask(who, "GET", path+"&format=csv", ""), "finance", "olga")
			}
		}
		assert.Contains(t, c.ask("mia", "GET", path+"&format=xml", ""), "json or csv")
		assert.Contains(t, c.ask("mia", "GET", path+"&since=1", ""), "unknown parameter 'since'")
		assert.Contains(t, c.ask("mia", "GET", path+"&month=last", ""), "cannot be combined")
	})
}
