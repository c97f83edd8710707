package loadgen

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// Stats holds the results of all requests of one type.
type Stats struct {
	// OK counts successful responses: acknowledged submissions and reported
	// statuses, without NOT_FOUND.
	OK int `json:"ok"`
	// Refused counts requests that were not executed.
	Refused int `json:"refused"`
	// Unknown counts requests that may have been executed: the connection broke, or
	// the server said so.
	Unknown    int     `json:"unknown"`
	PerSecond  float64 `json:"perSecond"`            // successful requests only
	Latency    Latency `json:"latencyMs"`            // successful requests only
	FirstError string  `json:"firstError,omitempty"` // the first error of one of the clients

	latencies []time.Duration // successful requests only
}

// Latency summarizes a distribution of latencies, in milliseconds.
type Latency struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`
}

// add records the outcome of one request.
func (s *Stats) add(latency time.Duration, err error) {
	if err == nil {
		s.OK++
		s.latencies = append(s.latencies, latency)
		return
	}
	if errors.As(err, new(Refused)) {
		s.Refused++
	} else {
		s.Unknown++
	}
	if s.FirstError == "" {
		s.FirstError = err.Error()
	}
}

// merge adds the counts and the samples of o to s. It does not update PerSecond and Latency.
func (s *Stats) merge(o *Stats) {
	s.OK += o.OK
	s.Refused += o.Refused
	s.Unknown += o.Unknown
	s.latencies = append(s.latencies, o.latencies...)
	s.FirstError = cmp.Or(s.FirstError, o.FirstError)
}

// latencyOf summarizes samples, which it sorts in place.
func latencyOf(samples []time.Duration) Latency {
	if len(samples) == 0 {
		return Latency{}
	}
	slices.Sort(samples)
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	// A percentile is the nearest sample, without interpolation.
	percentile := func(p float64) float64 { return ms(samples[min(len(samples)-1, int(p*float64(len(samples))))]) }
	var sum time.Duration
	for _, d := range samples {
		sum += d
	}
	return Latency{
		Mean: ms(sum / time.Duration(len(samples))), P50: percentile(0.5), P90: percentile(0.9), P99: percentile(0.99),
		P999: percentile(0.999), Max: ms(samples[len(samples)-1]),
	}
}
