package bench_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var profileFile = flag.String("profile", "", "file to which TestRealProfile writes the leader's CPU profile")

// TestRealProfile records the leader's CPU profile under submissions and reads. `make profile` saves it for
// profile-guided optimization.
func TestRealProfile(t *testing.T) {
	c := start(t, devcluster.Options{NodeArgs: []string{"--pprof=127.0.0.1:0"}})
	leader := c.Info().Nodes[c.leader()]
	var ready struct{ Pprof string }
	assert.NoError(t, json.Unmarshal(assert.Must(os.ReadFile(c.ReadyFile(leader.ID))), &ready))
	s := dispatcher(t, "ha-dispatcher", func() string { return leader.REST })
	loads := []load{{submission, 64}, {submission, 1}, {submission, 64}, {read, 64}}
	each := *length
	seconds := max(1, int(each.Seconds())*len(loads))

	var recording errgroup.Group
	var profile []byte
	recording.Go(func() error {
		r, err := http.Get(fmt.Sprintf("%s/profile?seconds=%d", ready.Pprof, seconds))
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if profile, err = io.ReadAll(r.Body); r.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", r.Status, profile)
		}
		return err
	})
	for _, l := range loads {
		if r := s.request(l.what, loadgen.Load{Clients: l.clients, Duration: each}); r.OK == 0 {
			t.Errorf("%s: got %+v, want some successful requests", l.what, r)
		}
	}
	assert.NoError(t, recording.Wait())
	if *profileFile != "" {
		assert.NoError(t, os.WriteFile(*profileFile, profile, 0o644))
	}
}
