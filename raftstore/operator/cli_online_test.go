package operator_test

import (
	"context"
	"errors"
	"flag"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestVerifyNamesTheSkippedFieldsBesideItsTable(t *testing.T) {
	s := newService(t, storetest.Options{Nodes: 1})
	routes := http.NewServeMux()
	routes.Handle("/", s.handler(s.Nodes[0]))
	routes.HandleFunc("/cluster/verify", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"SkippedFields":["Total","Orders[].Price"]}`)
	})
	server := httptest.NewServer(routes)
	defer server.Close()
	s.urls["n1"] = server.URL
	if table := s.online(0, "VerifyMarshaled: Total, Orders[].Price", "verify"); strings.Contains(table, "Total") {
		t.Errorf("the table has changed:\n%s", table)
	}
}

func TestAnOperatorFollowsASwitchOfDataFormats(t *testing.T) {
	wanted := uint32(1)
	s := newService(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.DataFormat = wanted }})
	s.online(1, "no member asks", "data-format")
	wanted = 2
	for _, n := range s.Nodes {
		if n.ID == "n3" {
			s.online(1, "the switch is not complete: ", "data-format", "-server", s.urls["n1"])
		}
		n.Stop()
		n.Start()
		s.online(0, "", "status", "-wait", "1m")
	}
	s.online(0, "data format 2", "data-format", "-wait", "1m")
	backup := filepath.Join(t.TempDir(), "backup")
	s.online(0, "", "backup", backup)
	t.Run("a cluster in format 1 refuses its backup", func(t *testing.T) {
		other := newService(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.DataFormat = 1 }})
		other.online(1, "Config.DataFormat 2", "restore", "-yes", "-discard-state", backup)
	})
}

func TestAFlagOverridesTheDataFormat(t *testing.T) {
	for arg, want := range map[string]uint32{
		"-insecure": 1, "-data-format=0": 0, "-data-format=2": 2, "-data-format=3": 0, "-data-format=": 0,
	} {
		set := flag.NewFlagSet("", flag.ContinueOnError)
		set.SetOutput(io.Discard)
		flags := operator.NewFlags(set).WithDataFormat()
		var cfg raftstore.Config
		err := set.Parse([]string{arg})
		if err == nil {
			cfg, err = flags.Config(raftstore.Config{NodeID: "n1", DataDir: t.TempDir(), BindAddr: "127.0.0.1:7301", DataFormat: 1})
		}
		if cfg.DataFormat != want {
			t.Errorf("%s: got format %d and the error %v, want %d", arg, cfg.DataFormat, err, want)
		}
	}
}

func TestStatusFailsUntilAYieldedDutyIsReinstated(t *testing.T) {
	s := newService(t, storetest.Options{Nodes: 1})
	var reinstated atomic.Bool
	s.Leader().Store().AddDuty(raftstore.Duty{
		Name: "work",
		Yielded: func() error {
			if reinstated.Load() {
				return nil
			}
			return errors.New("a copy does it")
		},
		Reinstate: func(context.Context) error {
			reinstated.Store(true)
			return nil
		},
	})
	s.online(2, "add -yes", "reinstate")
	s.online(1, "a copy does it", "status")
	s.online(0, "", "reinstate", "-yes")
	s.online(0, "", "status", "-wait", "1m")
}

func TestTheReplacedStateIsKeptUnlessTheRestoreIsRefused(t *testing.T) {
	for name, c := range map[string]struct{ status, exit, kept int }{
		"refused":         {http.StatusBadRequest, 1, 0},
		"unknown outcome": {http.StatusBadGateway, 4, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, storetest.Options{Nodes: 1})
			routes := http.NewServeMux()
			routes.Handle("/", s.handler(s.Nodes[0]))
			routes.HandleFunc("/cluster/restore", func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				http.Error(w, "the restore has failed", c.status)
			})
			server := httptest.NewServer(routes)
			defer server.Close()
			s.urls["n1"] = server.URL
			dir := t.TempDir()
			backup := filepath.Join(dir, "backup")
			s.online(0, "", "backup", backup)
			s.online(c.exit, "the restore has failed", "restore", "-yes", backup)
			assert.Equal(t, "copies of the replaced state", len(filesIn(dir, ".before-restore*")), c.kept)
		})
	}
}
