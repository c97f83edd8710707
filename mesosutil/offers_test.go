package mesosutil

import (
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAnAgentLeavesAnHourBeforeItsMaintenance(t *testing.T) {
	begin := time.Unix(1_700_000_000, 0)
	twoHours := &mesos.DurationInfo{Nanoseconds: int64(2 * time.Hour)}
	for _, c := range []struct {
		after    time.Duration // since the begin
		duration *mesos.DurationInfo
		want     bool
	}{
		{-time.Hour - time.Second, twoHours, false}, {-time.Hour, twoHours, true}, {time.Hour, twoHours, true},
		{2 * time.Hour, twoHours, false}, {1000 * time.Hour, nil, true},
	} {
		u := &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: begin.UnixNano()}, Duration: c.duration}
		if got := InMaintenance(u, begin.Add(c.after)); got != c.want {
			t.Errorf("%v after the begin: %v", c.after, got)
		}
	}
	if InMaintenance(nil, begin) {
		t.Error("without a schedule")
	}
}

func TestEachRefusalCanBeSetOnItsOwn(t *testing.T) {
	assert.Equal(t, "the refusals", NewRefuseDurations(new(time.Second), new(time.Hour), nil),
		RefuseDurations{Offer: time.Second, UnmetConstraints: time.Hour, ReachedMaxCores: time.Second})
}
