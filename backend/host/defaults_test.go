package host

import (
	"strconv"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestCommandSetDefaultsToThatOfTheLog(t *testing.T) {
	f := newFixture(t, nil)
	for set, wantSecret := range map[uint32]bool{
		fsm.SecretsSince - 1: false,
		fsm.SecretsSince:     true,
		1:                    true, // members that have no Version
	} {
		f.log.Version.Store(set)
		if a, _ := f.register(app("app" + strconv.Itoa(int(set)))); (a.Secret != "") != wantSecret {
			t.Errorf("command set %d: secret %q", set, a.Secret)
		}
	}
}
