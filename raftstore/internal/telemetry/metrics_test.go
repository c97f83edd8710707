package telemetry

import (
	"io"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	direct "github.com/hashicorp/go-metrics"
	gometrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// These tests hold with any version of raft and either build tag. `make test-newer` runs them with both tags.

// startOver puts the global sinks in the state of a new process.
func startOver(t *testing.T) {
	t.Helper()
	_, err := gometrics.NewGlobal(&gometrics.Config{}, &gometrics.BlackholeSink{})
	assert.NoError(t, err)
	_, err = direct.NewGlobal(&direct.Config{}, &direct.BlackholeSink{})
	assert.NoError(t, err)
	reachesSink.Store(nil)
	raftMetrics = sync.OnceValues(installForThisRaft)
}

// oneGlobalSink reports whether the build tag makes compat an alias of hashicorp/go-metrics.
func oneGlobalSink() bool { return any(gometrics.Default()) == any(direct.Default()) }

func installDirect(t *testing.T) {
	t.Helper()
	_, err := direct.NewGlobal(&direct.Config{FilterDefault: true, TimerGranularity: time.Millisecond}, &direct.BlackholeSink{})
	assert.NoError(t, err)
}

func installCompat(t *testing.T) {
	t.Helper()
	_, err := gometrics.NewGlobal(&gometrics.Config{FilterDefault: true, TimerGranularity: time.Millisecond}, &gometrics.BlackholeSink{})
	assert.NoError(t, err)
}

// commitOneCommand runs a real raft of one node.
func commitOneCommand(t *testing.T) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cfg := raft.DefaultConfig()
		cfg.LocalID, cfg.LogOutput = "n1", io.Discard
		store := raft.NewInmemStore()
		address, transport := raft.NewInmemTransport("")
		r, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
		assert.NoError(t, err)
		defer func() { assert.NoError(t, r.Shutdown().Error()) }()
		assert.NoError(t, r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: address}}}).Error())
		<-r.LeaderCh()
		assert.NoError(t, r.Apply([]byte("x"), 0).Error())
	})
}

func gather(t *testing.T, reg prometheus.Gatherer) map[string]*dto.Metric {
	t.Helper()
	families, err := reg.Gather()
	assert.NoError(t, err)
	byName := make(map[string]*dto.Metric)
	for _, family := range families {
		byName[family.GetName()] = family.GetMetric()[0]
	}
	return byName
}

func TestRaftsMetricsAppear(t *testing.T) {
	startOver(t)
	reg := prometheus.NewRegistry()
	assert.NoError(t, RegisterRaftMetrics(reg))
	commitOneCommand(t)
	got := gather(t, reg)
	for _, name := range []string{"apply", "state_leader", "commitTime", "commitNumLogs", "leader_dispatchLog", "fsm_apply"} {
		if got["ha_dispatcher_raft_"+name] == nil {
			t.Errorf("ha_dispatcher_raft_%s is missing", name)
		}
	}
	if n := got["ha_dispatcher_raft_apply"].GetCounter().GetValue(); n != 1 {
		t.Errorf("one command was counted %v times", n)
	}
	if lost := LostRaftMetrics(); lost != "" {
		t.Errorf("the program has no sink, but is told that %s", lost)
	}
}

func TestALossIsReportedExactlyIfRaftsMetricsVanish(t *testing.T) {
	nothing := func(*testing.T) {}
	for name, program := range map[string]struct{ before, after func(*testing.T) }{
		"compat before": {installCompat, nothing},
		"compat after":  {nothing, installCompat},
		"direct before": {installDirect, nothing},
		"direct after":  {nothing, installDirect},
	} {
		t.Run(name, func(t *testing.T) {
			startOver(t)
			program.before(t)
			if lost := LostRaftMetrics(); lost != "" {
				t.Errorf("nobody has asked for metrics, but the program is told that %s", lost)
			}
			reg := prometheus.NewRegistry()
			assert.NoError(t, RegisterRaftMetrics(reg))
			program.after(t)
			commitOneCommand(t)
			vanished := gather(t, reg)["ha_dispatcher_raft_apply"] == nil
			if lost := LostRaftMetrics(); vanished != (lost != "") {
				t.Errorf("the metrics have vanished: %v, but the report is %q", vanished, lost)
			}
		})
	}
}

func TestOnlyTheSinkBehindCompatIsTakenFromAProgram(t *testing.T) {
	for _, bypassed := range []bool{false, true} {
		startOver(t)
		installDirect(t)
		own := direct.Default()
		_, err := installSink(bypassed)
		assert.NoError(t, err)
		kept := direct.Default() == own
		if kept == oneGlobalSink() {
			t.Errorf("raft bypasses compat: %v; the program keeps its sink: %v, want the opposite", bypassed, kept)
		}
		if lost := LostRaftMetrics(); (lost != "") != (bypassed && kept) {
			t.Errorf("raft bypasses compat: %v; the program keeps its sink: %v; but the report is %q", bypassed, kept, lost)
		}
	}
}

func TestAnUnusedSinkIsLeftAloneIfRaftUsesCompat(t *testing.T) {
	startOver(t)
	unused := direct.Default()
	_, err := installSink(false)
	assert.NoError(t, err)
	if taken := direct.Default() != unused; taken != oneGlobalSink() {
		t.Errorf("the sink of hashicorp/go-metrics was taken: %v, want the opposite", taken)
	}
}

func TestMetricsThatBypassCompatAppear(t *testing.T) {
	startOver(t)
	k, err := installSink(true)
	assert.NoError(t, err)
	reg := prometheus.NewRegistry()
	assert.NoError(t, reg.Register(k))
	synctest.Test(t, func(*testing.T) {
		peer := []direct.Label{{Name: "peer_id", Value: "n2"}}
		direct.IncrCounterWithLabels([]string{"raft", "counter"}, 1, peer)
		direct.SetGaugeWithLabels([]string{"raft", "gauge"}, 2, peer)
		direct.MeasureSinceWithLabels([]string{"raft", "timer"}, time.Now().Add(-3*time.Millisecond), peer)
		direct.IncrCounterWithLabels([]string{"memberlist", "counter"}, 4, peer)
	})
	got := make(map[string]float64)
	for name, m := range gather(t, reg) {
		for _, l := range m.GetLabel() {
			got[name+" "+l.GetName()+"="+l.GetValue()] = m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetSummary().GetSampleSum()
		}
	}
	want := map[string]float64{
		"ha_dispatcher_raft_counter peer_id=n2": 1,
		"ha_dispatcher_raft_gauge peer_id=n2":   2,
		"ha_dispatcher_raft_timer peer_id=n2":   3,
	}
	if oneGlobalSink() { // the sink behind compat takes everything
		want["ha_dispatcher_memberlist_counter peer_id=n2"] = 4
	}
	if !maps.Equal(got, want) {
		t.Errorf("the registry has %v, want %v", got, want)
	}
}
