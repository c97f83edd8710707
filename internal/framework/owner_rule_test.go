package framework

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestWhoMayTakeAFramework(t *testing.T) {
	const yields = -1
	settled, pending := fsm.Ownership{Generation: 2, Replaces: "old"}, fsm.Ownership{Generation: 2, Pending: true}
	connected := func(cluster string, n uint64) incumbent {
		return incumbent{cluster: cluster, generation: n, connected: true}
	}
	copyAt := func(n uint64) incumbent {
		return incumbent{cluster: "other", generation: n, connected: true, mayBeCopy: true}
	}
	gone := func(cluster string, n uint64) incumbent { return incumbent{cluster: cluster, generation: n} }
	for name, tc := range map[string]struct {
		own      fsm.Ownership
		state    fsm.FrameworkState
		found    incumbent
		want     int // generation
		replaces string
	}{
		"no labels":                             {own: settled, want: 2, replaces: "old"},
		"the previous leader":                   {own: settled, found: connected("self", 2), want: 2, replaces: "old"},
		"a raise that was not committed":        {own: settled, found: gone("self", 3), want: 3, replaces: "old"},
		"a later generation that is down":       {own: settled, found: gone("other", 3), want: yields},
		"an earlier generation that is up":      {own: settled, found: connected("other", 1), want: yields},
		"an earlier generation that is down":    {own: settled, found: gone("other", 1), want: 2, replaces: "old"},
		"a possible copy has drawn level":       {own: settled, found: copyAt(2), want: 2, replaces: "old"},
		"a possible copy is ahead":              {own: settled, found: copyAt(3), want: yields},
		"the same generation is down":           {own: settled, found: gone("other", 2), want: 2, replaces: "old"},
		"the replaced cluster has slipped in":   {own: settled, found: connected("old", 1), want: 2, replaces: "old"},
		"the replaced cluster has drawn level":  {own: settled, found: connected("old", 2), want: yields},
		"the replaced cluster was reinstated":   {own: settled, found: connected("old", 3), want: yields},
		"restored without labels":               {own: pending, want: 3},
		"restored in place":                     {own: pending, found: connected("self", 2), want: 3},
		"restored beside the cluster":           {own: pending, found: connected("other", 2), want: yields},
		"restored from an old backup":           {own: pending, found: gone("other", 7), want: 8, replaces: "other"},
		"recovered while the lost nodes linger": {own: pending, found: connected("lost", 2), want: 3, replaces: "lost"},
		"recovered in vain":                     {own: pending, found: gone("original", 2), want: yields},
		"a new application":                     {state: fsm.FrameworkNew},
		"an application that registers again":   {state: fsm.FrameworkNew, found: gone("other", 4), want: 5, replaces: "other"},
		"an application with another's id":      {state: fsm.FrameworkNew, found: connected("other", 0), want: yields},
	} {
		self := contender{cluster: "self", predecessors: []string{"lost"}, replaces: []string{tc.own.Replaces}}
		self.originals = []string{"original"}
		fw := fsm.Framework{State: tc.state, Owner: tc.own}
		if got := self.mustYield(fw, tc.found); got != (tc.want == yields) {
			t.Errorf("%s: mustYield = %v", name, got)
		}
		want := fsm.Ownership{Generation: uint64(tc.want), Replaces: tc.replaces}
		if got := self.nextOwnership(fw, tc.found); tc.want != yields && got != want {
			t.Errorf("%s: ownership = %+v, want %+v", name, got, want)
		}
	}
}

func TestMalformedLabelsCountAsMissing(t *testing.T) {
	for _, labels := range [][2]string{{"A", ""}, {"A", "-1"}, {"A", "18446744073709551615"}, {"", "1"}, {"A\x1b[2J", "1"}} {
		f := mesosapi.Framework{Connected: true}
		f.Labels = []mesosapi.Label{{Key: clusterLabel, Value: labels[0]}, {Key: generationLabel, Value: labels[1]}}
		if got := incumbentOf(f); got != (incumbent{}) {
			t.Errorf("the labels %q name %v", labels, got)
		}
	}
}

func TestWhenOnlyAnOperatorCanConfirmTheOwner(t *testing.T) {
	labeled := func(cluster, wentBack string) incumbent {
		labels := append(ownerLabels(cluster, 0), mesosapi.Label{Key: unconfirmedLabel, Value: wentBack})
		return incumbentOf(mesosapi.Framework{Connected: true, Labels: labels})
	}
	restored, raised := fsm.Framework{Owner: fsm.Ownership{Pending: true}}, fsm.Framework{Owner: fsm.Ownership{Generation: 1}}
	self := contender{cluster: "self", replaces: []string{"old"}}
	for name, tc := range map[string]struct {
		fw         fsm.Framework
		found      incumbent
		unanswered bool
		want       string
	}{
		"an answer":                      {want: "owner"},
		"no answer":                      {unanswered: true, want: "unconfirmed"},
		"no answer, but an operator's":   {fw: fsm.Framework{Owner: fsm.Ownership{Confirmed: true}}, unanswered: true, want: "owner"},
		"an earlier one had no answer":   {fw: raised, found: labeled("other", "false"), want: "unconfirmed"},
		"an answer after a missing one":  {fw: fsm.Framework{Owner: fsm.Ownership{Unconfirmed: true}}, want: "unconfirmed"},
		"the last leader had no answer":  {found: labeled("self", "false"), want: "unconfirmed"},
		"a copy had no answer":           {found: labeled("other", "true"), want: "unconfirmed"},
		"an equal had no answer":         {found: labeled("other", "false"), want: "yields"},
		"a second copy meets it":         {fw: restored, found: labeled("other", "true"), want: "yields"},
		"the replaced one had no answer": {fw: raised, found: labeled("old", "false"), want: "owner"},
	} {
		got := "owner"
		if self.mustYield(tc.fw, tc.found) {
			got = "yields"
		} else if self.needsConfirmation(tc.fw, tc.found, !tc.unanswered) {
			got = "unconfirmed"
		}
		assert.Equal(t, name, got, tc.want)
	}
}

func TestAConfirmedClusterSkipsTheGenerationsThatItCannotSee(t *testing.T) {
	self := contender{cluster: "self"}
	for name, c := range map[string]struct {
		pending bool
		found   incumbent
		want    uint64
	}{
		"restored, without labels": {pending: true, want: 1003},
		"restored, with labels":    {pending: true, found: incumbent{cluster: "other", generation: 5}, want: 6},
		"not restored":             {want: 2},
	} {
		fw := fsm.Framework{Owner: fsm.Ownership{Generation: 2, Pending: c.pending, Confirmed: true}}
		assert.Equal(t, name, self.nextOwnership(fw, c.found).Generation, c.want)
	}
}

func TestAChallengersConnectionIsNotThatOfTheIncumbent(t *testing.T) {
	f := mesosapi.Framework{Connected: true, Hostname: "host", Labels: ownerLabels("other", 3)}
	want := incumbent{cluster: "other", generation: 3, connected: true, host: "host", grace: failoverGrace}
	assert.Equal(t, "its own connection", incumbentOf(f), want)
	f.Labels = append(f.Labels, mesosapi.Label{Key: challengeLabel, Value: "third"})
	want.connected, want.grace = false, reconnectGrace
	assert.Equal(t, "that of a challenger", incumbentOf(f), want)
}
