package framework

import (
	"strconv"
	"testing"
)

func TestWhichMesosANodeMaySubscribeAt(t *testing.T) {
	at := func(master string, leaders ...string) setup {
		s := setup{Master: master}
		for _, leader := range leaders {
			s = s.found(leader)
		}
		return s
	}
	a, b := at("a", "a:5050"), at("b", "b:5050")
	gone := at("http://gone:5050")
	for name, c := range map[string]struct {
		own, last setup
		others    []setup // of two
		allowed   bool
	}{
		"the majority has moved":              {b, a, []setup{a, b}, true},
		"it is left behind":                   {a, a, []setup{b, b}, false},
		"another spelling":                    {at("zk://z/mesos", "A:5050"), gone, []setup{a, a}, true},
		"another path in ZooKeeper":           {at("zk://z/test"), gone, []setup{at("zk://z/mesos")}, false},
		"one name for two Mesoses":            {at("a", "b:5050"), a, []setup{a, a}, false},
		"it is first to see an election":      {at("a,c", "a:5050", "c:5050"), gone, []setup{a, a}, true},
		"only it lists the surviving master":  {at("c,a", "c:5050"), gone, []setup{at("a"), at("a")}, true},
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
		if err := v.verdict(c.last); (err == nil) != c.allowed {
			t.Errorf("%s: got %v, want allowed = %t", name, err, c.allowed)
		}
	}
}
