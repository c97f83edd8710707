package framework

import (
	"cmp"
	"strconv"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestWhichMesosANodeMaySubscribeAt(t *testing.T) {
	at := func(master string, leaders ...string) nodeSetup {
		s := nodeSetup{Master: master}
		for _, leader := range leaders {
			s.Leader, s.Current = cmp.Or(leader, s.Leader), leader != ""
		}
		return s
	}
	a, b := at("a", "a:5050"), at("b", "b:5050")
	lost, mixed := at("a", "a:5050", ""), nodeSetup{Master: "a,b", Mixed: true}
	down := nodeSetup{Master: "zk://z/mesos", Leader: "a:5050", down: true}
	gone := at("http://gone:5050")
	for name, c := range map[string]struct {
		own, last nodeSetup
		others    []nodeSetup // of two
		allowed   bool
	}{
		"the majority has moved":                 {b, a, []nodeSetup{a, b}, true},
		"it is left behind":                      {a, a, []nodeSetup{b, b}, false},
		"another spelling":                       {at("zk://z/mesos", "a:5050"), gone, []nodeSetup{a, a}, true},
		"another path in ZooKeeper":              {at("zk://z/test"), gone, []nodeSetup{at("zk://z/mesos")}, false},
		"one name for two Mesoses":               {at("a", "b:5050"), a, []nodeSetup{a, a}, false},
		"only it finds a new master":             {at("a,c", "c:5050"), gone, []nodeSetup{a, a}, false},
		"only it lists the new master":           {at("a,c", "c:5050"), gone, []nodeSetup{lost, lost}, false},
		"only it reaches the new master":         {at("a,c", "c:5050"), gone, []nodeSetup{at("a,c", "a:5050", "")}, true},
		"the same, by IP address":                {at("10.0.0.3", "c:5050"), gone, []nodeSetup{at("10.0.0.3", "a:5050", "")}, true},
		"an election while a node is down":       {at("zk://z/mesos", "c:5050"), gone, []nodeSetup{down}, true},
		"a repointed name during an outage":      {at("a", "b:5050"), at("a"), []nodeSetup{lost, lost}, false},
		"a repointed name in a tie":              {at("a", "b:5050"), at("a", "b:5050"), []nodeSetup{lost}, false},
		"mixed lists have no say":                {b, a, []nodeSetup{mixed, mixed}, false},
		"its own mixed list has no say":          {mixed, gone, []nodeSetup{b}, false},
		"only a node that is down disagrees":     {at("p", "c:5050"), at("p"), []nodeSetup{{Master: "p,q", Leader: "a:5050", down: true}}, true},
		"a proxy hides the names":                {at("p"), gone, []nodeSetup{at("p"), at("p")}, true},
		"the cluster's Mesos is down":            {b, at("a"), []nodeSetup{at("a"), at("a")}, false},
		"the others have a typo":                 {a, a, []nodeSetup{at("x"), at("x")}, true},
		"a tie, with the framework":              {a, a, []nodeSetup{b}, true},
		"a tie, without the framework":           {b, a, []nodeSetup{a}, false},
		"a tie, and the last master is gone":     {b, gone, []nodeSetup{a}, false},
		"a tie in a new cluster":                 {b, nodeSetup{}, []nodeSetup{a}, false},
		"a new cluster whose Mesos is down":      {b, nodeSetup{}, []nodeSetup{at("a"), at("a")}, false},
		"a new cluster behind a proxy":           {at("p"), nodeSetup{}, []nodeSetup{a}, true},
		"a node that is down used another Mesos": {b, gone, []nodeSetup{down}, false},
		"a proxy that hides the last master":     {at("p"), a, nil, true},
		"all three differ":                       {a, a, []nodeSetup{b, at("c", "c:5050")}, true},
		"earlier releases, at another Mesos":     {b, a, nil, false},
		"earlier releases, after an election":    {b, gone, nil, true},
	} {
		v := clusterSetup{own: c.own, others: make(map[string]nodeSetup), voters: 3}
		for i, s := range c.others {
			v.others[strconv.Itoa(i)] = s
		}
		if got := v.allows(c.own.candidate(), c.last.candidate()); got != c.allowed {
			t.Errorf("%s: allowed = %t", name, got)
		}
	}
}

func TestAnElectionLeavesNoSuspicionOfAMixedList(t *testing.T) {
	var f Eligibility
	f.history.record(map[string]string{"a:5050": "a:5050", "c:5050": "a:5050"})
	f.history.record(map[string]string{"a:5050": "a:5050", "c:5050": "c:5050"})
	f.history.record(map[string]string{"c:5050": "c:5050"})
	if err := f.history.mixedErr(); err != nil {
		t.Error(err)
	}
	if onlyA := (nodeSetup{Master: "a"}); !onlyA.supports(f.candidate("c:5050", "c:5050")) {
		t.Error("a node that lists only the dead master does not back its former standby")
	}
}

func TestARejectionNamesOnlyThoseThatDisagree(t *testing.T) {
	a, b := nodeSetup{Master: "a"}, nodeSetup{Master: "b"}
	v := clusterSetup{own: b, others: map[string]nodeSetup{"n2": a, "n3": b}, voters: 5}
	assert.ErrorContains(t, v.rejection(b.candidate(), a.candidate()), "but n2 uses a;")
	assert.Equal(t, "a majority has found a master without a name", clusterSetup{own: b, voters: 1}.majorityFound(b.candidate()), false)
	delete(v.others, "n2")
	assert.ErrorContains(t, v.rejection(b.candidate(), a.candidate()), "but the framework is at a:5050;")
	assert.Equal(t, "allowed if all known nodes agree", v.allows(b.candidate(), a.candidate()), true)
}

func TestNodesWithTheSameZooKeeperSupportAMasterThatTheyHaveNotFoundYet(t *testing.T) {
	f := Eligibility{Master: "zk://z/mesos"}
	assert.Equal(t, "support", nodeSetup{Master: f.Master}.supports(f.candidate("c:5050", "c:5050")), true)
}
