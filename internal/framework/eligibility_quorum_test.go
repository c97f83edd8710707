package framework

import (
	"cmp"
	"strconv"
	"testing"
)

func TestWhichMesosANodeMaySubscribeAt(t *testing.T) {
	at := func(master string, leaders ...string) setup {
		s := setup{Master: master}
		for _, leader := range leaders {
			s.Leader, s.Current = cmp.Or(leader, s.Leader), leader != ""
		}
		return s
	}
	a, b := at("a", "a:5050"), at("b", "b:5050")
	lost, mixed := at("a", "a:5050", ""), setup{Master: "a,b", Mixed: true}
	down := setup{Master: "zk://z/mesos", Leader: "a:5050", down: true}
	gone := at("http://gone:5050")
	for name, c := range map[string]struct {
		own, last setup
		others    []setup // of two
		allowed   bool
	}{
		"the majority has moved":              {b, a, []setup{a, b}, true},
		"it is left behind":                   {a, a, []setup{b, b}, false},
		"another spelling":                    {at("zk://z/mesos", "a:5050"), gone, []setup{a, a}, true},
		"another path in ZooKeeper":           {at("zk://z/test"), gone, []setup{at("zk://z/mesos")}, false},
		"one name for two Mesoses":            {at("a", "b:5050"), a, []setup{a, a}, false},
		"only it finds a new master":          {at("a,c", "c:5050"), gone, []setup{a, a}, false},
		"only it lists the new master":        {at("a,c", "c:5050"), gone, []setup{lost, lost}, false},
		"only it reaches the new master":      {at("a,c", "c:5050"), gone, []setup{at("a,c", "a:5050", "")}, true},
		"the same, by IP address":             {at("10.0.0.3", "c:5050"), gone, []setup{at("10.0.0.3", "a:5050", "")}, true},
		"an election while a node is down":    {at("zk://z/mesos", "c:5050"), gone, []setup{down}, true},
		"a repointed name during an outage":   {at("a", "b:5050"), at("a"), []setup{lost, lost}, false},
		"a repointed name in a tie":           {at("a", "b:5050"), at("a", "b:5050"), []setup{lost}, false},
		"mixed lists have no say":             {b, a, []setup{mixed, mixed}, false},
		"its own mixed list has no say":       {mixed, gone, []setup{b}, false},
		"only a node that is down disagrees":  {at("p", "c:5050"), at("p"), []setup{{Master: "p,q", Leader: "a:5050", down: true}}, true},
		"a proxy hides the names":             {at("p"), gone, []setup{at("p"), at("p")}, true},
		"the cluster's Mesos is down":         {b, at("a"), []setup{at("a"), at("a")}, false},
		"the others have a typo":              {a, a, []setup{at("x"), at("x")}, true},
		"a tie, with the framework":           {a, a, []setup{b}, true},
		"a tie, without the framework":        {b, a, []setup{a}, false},
		"a tie, and the last master is gone":  {b, gone, []setup{a}, false},
		"a tie in a new cluster":              {b, setup{}, []setup{a}, false},
		"a new cluster whose Mesos is down":   {b, setup{}, []setup{at("a"), at("a")}, false},
		"all three differ":                    {a, a, []setup{b, at("c", "c:5050")}, true},
		"earlier releases, at another Mesos":  {b, a, nil, false},
		"earlier releases, after an election": {b, gone, nil, true},
	} {
		v := setups{own: c.own, others: make(map[string]setup), voters: 3}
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
	f.seen.note(map[string]string{"a:5050": "a:5050", "c:5050": "a:5050"})
	f.seen.note(map[string]string{"a:5050": "a:5050", "c:5050": "c:5050"})
	f.seen.note(map[string]string{"c:5050": "c:5050"})
	if err := f.seen.mixture(); err != nil {
		t.Error(err)
	}
	if onlyA := (setup{Master: "a"}); !onlyA.backs(f.candidate("c:5050", "c:5050")) {
		t.Error("a node that lists only the dead master does not back its former standby")
	}
}
