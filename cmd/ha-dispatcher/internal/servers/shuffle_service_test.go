package servers

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheShuffleServiceWarnsIfItIsOpenToOtherMachines(t *testing.T) {
	cleanEnv(t)
	for args, warns := range map[string]bool{
		"":                 true,
		"--host 192.0.2.1": true,
		"--host 127.0.0.1": false,
		"--conf spark.authenticate=true --conf spark.authenticate.secret=s": false,
		"--allow-unauthenticated": false,
	} {
		var f shuffleFlags
		c := new(cobra.Command)
		f.register(c)
		assert.NoError(t, c.ParseFlags(strings.Fields(args)))
		if cfg, err := f.config(c); err != nil || f.isExposed(cfg) != warns {
			t.Errorf("%q: got %v, warning %v, want no error, warning %v", args, err, f.isExposed(cfg), warns)
		}
	}
}

func TestTheShuffleServicesFlagsOverrideItsProperties(t *testing.T) {
	cleanEnv(t)
	for args, want := range map[string]string{
		"--conf spark.shuffle.service.port=1":             "127.0.0.1:1 127.0.0.1:7338",
		"--conf spark.shuffle.service.port=1 --port 7337": "127.0.0.1:7337 127.0.0.1:7338",
		"--port 0 --webui-port 0":                         "127.0.0.1:0 127.0.0.1:0",
		"--webui-port -1":                                 "127.0.0.1:7337 ",
	} {
		var f shuffleFlags
		c := new(cobra.Command)
		f.register(c)
		assert.NoError(t, c.ParseFlags(strings.Fields("--host 127.0.0.1 "+args)))
		cfg := assert.Must(f.config(c))
		assert.Equal(t, args, cfg.Addr+" "+cfg.HTTPAddr, want)
	}
}
