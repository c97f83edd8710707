package fsm

import (
	"bytes"
	"fmt"
	"math"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

func waitingIDs(s *State) (ids []string) {
	s.View().Waiting(func(d *Driver) bool {
		ids = append(ids, d.ID)
		return true
	})
	return ids
}

func TestTheQueueRunsByPriorityThenByAcceptance(t *testing.T) {
	n := subscribed(t) // with a frozen clock, so that all have the same millisecond (SPARK-40902)
	n.policy(func(p *Policy) { p.MaxDrivers = 1000 })
	var want [3][]string
	for i := range 300 {
		p := i % 3
		id := n.submit(func(c *fsmpb.SubmitDriver) { c.Priority = []float64{1.5, 0, -2}[p] })
		want[p] = append(want[p], id)
	}
	all := fmt.Sprint(append(append(want[0], want[1]...), want[2]...))
	if got := fmt.Sprint(waitingIDs(n.s)); got != all {
		t.Errorf("queue is %s\nwant %s", got, all)
	}
	if got := fmt.Sprint(waitingIDs(restored(t, snapshot(t, n.s)))); got != all {
		t.Errorf("queue after a restore is %s, want %v", got, all)
	}
}

func TestAViewNeverChangesWhileApplyGoesOn(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers, p.DedupWindow, p.RetainedDrivers = 1<<30, 500, 300 })
	for range 200 {
		n.submit(nil)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range 10_000 {
		if i%1000 == 0 {
			v := n.s.View()
			want := snapshotOf(v)
			wg.Go(func() {
				for range 2 {
					if !bytes.Equal(want, snapshotOf(v)) {
						t.Error("a view changed")
					}
				}
			})
		}
		switch id := fmt.Sprintf("driver-%04d", i/4+1); i % 4 {
		case 0:
			n.submit(supervised)
		case 1:
			n.launch(id)
		case 2:
			n.status(id, fsmpb.TaskRunning)
		default:
			n.status(id, fsmpb.TaskFinished)
		}
	}
	checkInvariants(t, n.s)
}

func snapshotOf(v *View) []byte {
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil {
		panic(err)
	}
	v.Release()
	return b.Bytes()
}

func TestPagesOfAViewMissAndRepeatNothing(t *testing.T) {
	n := subscribed(t)
	var want []string
	for range 25 {
		want = append(want, n.submit(nil))
	}
	v := n.s.View()
	var forward, backward []string
	for seq, more := uint64(0), true; more; {
		more = false
		v.After(seq, func(d *Driver) bool {
			forward, seq, more = append(forward, d.ID), d.Seq, true
			return len(forward)%4 != 0
		})
	}
	for seq, more := uint64(0), true; more; {
		more = false
		v.Before(seq, func(d *Driver) bool {
			backward, seq, more = append([]string{d.ID}, backward...), d.Seq, true
			return len(backward)%4 != 0
		})
	}
	if fmt.Sprint(forward) != fmt.Sprint(want) || fmt.Sprint(backward) != fmt.Sprint(want) {
		t.Errorf("forward %v\nbackward %v, want %v both ways", forward, backward, want)
	}
	v.After(math.MaxUint64, func(d *Driver) bool { t.Errorf("%s is behind the end", d.ID); return true })
	v.After(25, func(d *Driver) bool { t.Errorf("%s is behind the end", d.ID); return true })
	v.Before(1, func(d *Driver) bool { t.Errorf("%s is ahead of the first", d.ID); return true })
	seen := 0
	v.Before(math.MaxUint64, func(*Driver) bool { seen++; return true })
	if seen != 25 {
		t.Errorf("%d drivers ahead of the end, want 25", seen)
	}
}

func TestRetriesAndFinishedDriversAreVisitedInOrder(t *testing.T) {
	n := subscribed(t)
	late, early := n.submit(supervised), n.submit(supervised)
	n.now += 5000
	n.status(n.launch(late), fsmpb.TaskFailed)
	n.now -= 5000
	n.status(n.launch(early), fsmpb.TaskFailed)
	var due []string
	n.s.View().Retrying(func(d *Driver) bool { due = append(due, d.ID); return true })
	if fmt.Sprint(due) != fmt.Sprint([]string{early, late}) {
		t.Errorf("due: %v, want [%s %s]", due, early, late)
	}
	n.kill(late)
	n.kill(early)
	var over []string
	n.s.View().Finished(func(d *Driver) bool { over = append(over, d.ID); return true })
	if fmt.Sprint(over) != fmt.Sprint([]string{early, late}) {
		t.Errorf("finished, the latest first: %v; want [%s %s]", over, early, late)
	}
	if c := n.s.Counts(); c != (Counts{Finished: 2}) {
		t.Errorf("counts %+v, want only 2 finished", c)
	}
}

// Taking a View copies a fixed number of roots, no matter how many drivers there are.
func TestAViewCostsTheSameWhateverTheSize(t *testing.T) {
	cost := func(drivers int) float64 {
		n := populated(t, drivers)
		return testing.AllocsPerRun(100, func() { n.s.View() })
	}
	if small, large := cost(10), cost(2_000); small != large {
		t.Errorf("%v allocations with 10 drivers, %v with 2000; want equal numbers", small, large)
	}
}

func TestUnknownFieldsOfANodeAreDropped(t *testing.T) {
	n := subscribed(t)
	node := []byte{0x0a, 2, 'n', '1', 0x9a, 0x06, 3, 'n', 'e', 'w'} // id, and field 99
	body := append([]byte{0x0a, byte(len(node))}, node...)
	data, _ := proto.Marshal(&fsmpb.Command{Number: uint32(fsmpb.NumberUpsertNode), RequestId: append([]byte{1}, make([]byte, 15)...),
		TimeMs: 1, Body: body})
	wantCode(t, n.raw(data).Code, CodeOK)
	if got, _ := n.s.Node("n1"); got == nil || len(got.ProtoReflect().GetUnknown()) != 0 {
		t.Errorf("node is %v, want n1 without unknown fields", got)
	}
}

func TestOnlyAValidPolicyIsStored(t *testing.T) {
	n := subscribed(t)
	good := func() *Policy { return proto.Clone(DefaultPolicy()).(*Policy) }
	wantCode(t, n.do(fsmpb.NumberSetPolicy, good()).Code, CodeUnchanged)
	for name, change := range map[string]func(*Policy){
		"no window": func(p *Policy) { p.DedupWindow = 0 }, "negative window": func(p *Policy) { p.DedupWindow = -1 },
		"max drivers": func(p *Policy) { p.MaxDrivers = -1 }, "retained": func(p *Policy) { p.RetainedDrivers = -1 },
		"wait": func(p *Policy) { p.RetryWaitMaxS = -1 }, "retries": func(p *Policy) { p.MaxRetries = -1 },
		"reset": func(p *Policy) { p.BackoffResetMs = -1 }, "retry on success": func(p *Policy) { p.RetryOn = 1 << fsmpb.TaskFinished },
		"retry on a live task": func(p *Policy) { p.RetryOn = 1 << fsmpb.TaskRunning },
		"retry on no state":    func(p *Policy) { p.RetryOn = 1 << 14 },
	} {
		p := good()
		change(p)
		n.wantUnchanged(func() {
			if r := n.do(fsmpb.NumberSetPolicy, p); Code(r.Code) != CodeMalformed {
				t.Errorf("%s: %s, want %v", name, Code(r.Code), CodeMalformed)
			}
		})
	}
	p := good()
	p.MaxDrivers, p.RetryOn = 3, retryStates
	wantCode(t, n.do(fsmpb.NumberSetPolicy, p).Code, CodeOK)
	if !proto.Equal(n.s.Policy(), p) || !proto.Equal(n.s.View().Policy(), p) {
		t.Errorf("the policy is {%v}, and {%v} in a view, want {%v}", n.s.Policy(), n.s.View().Policy(), p)
	}
}

func TestNodesAreAddedUpdatedAndRemoved(t *testing.T) {
	n := newNode(t)
	put := func(id, addr string) Code {
		return Code(n.do(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &Node{Id: id, RaftAddr: addr}}).Code)
	}
	codes := []Code{put("b", "1"), put("b", "1"), put("b", "2"), put("a", "1"), put("", "1"),
		Code(n.do(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{}).Code),
		Code(n.do(fsmpb.NumberRemoveNode, &fsmpb.RemoveNode{Id: "c"}).Code)}
	want := []Code{CodeOK, CodeUnchanged, CodeOK, CodeOK, CodeMalformed, CodeMalformed, CodeUnchanged}
	if fmt.Sprint(codes) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", codes, want)
	}
	var ids []string
	n.s.View().Nodes(func(n *Node) bool { ids = append(ids, n.Id+n.RaftAddr); return true })
	if fmt.Sprint(ids) != "[a1 b2]" {
		t.Errorf("nodes %v, want [a1 b2]", ids)
	}
	n.ok(fsmpb.NumberRemoveNode, &fsmpb.RemoveNode{Id: "b"})
	if _, found := n.s.Node("b"); found {
		t.Error("node b is still there, want it removed")
	}
}
