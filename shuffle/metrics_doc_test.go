//go:build linux && !portable

package shuffle_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/metricsdoc"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
)

//go:generate go test -run ^TestTheReferenceOfMetricsIsUpToDate$ . -update

func TestTheReferenceOfMetricsIsUpToDate(t *testing.T) {
	metricsdoc.Check(t, "../docs/reference/metrics.md", metricsdoc.Part{
		Name: "shuffle",
		Subjects: []metricsdoc.Subject{{
			Title: "Shuffle service", Prefixes: []string{"shuffle_"},
			Intro: "Each [shuffle service](../shuffle.md#monitoring) reports these metrics for its own host.",
		}},
		Types: map[string]string{"ha_dispatcher_shuffle_request_seconds": "histogram"},
	}, shuffle.Metrics(start(t, nil)))
}
