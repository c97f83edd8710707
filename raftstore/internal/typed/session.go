package typed

import (
	"encoding/json"
	"maps"
	"slices"
	"sort"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// writer holds the results of commands that the writer may still retry.
type writer struct {
	AckedBelow        uint64  `json:"answered"`
	CachedResponses   results `json:"results"`
	EvictionWatermark uint64  `json:"lost"`  // bookkeeping.Lost when this record was created
	LastIndex         uint64  `json:"index"` // of the latest command
}

// maxWriters is how many writers are remembered. A node becomes a new writer each time it starts.
const maxWriters = 1000

// writerAt returns what is known of the writer of the entry at an index.
func (m *Machine) writerAt(id string, index uint64) *writer {
	w := m.Sessions[id]
	if w == nil {
		m.forgetWriter()
		w = &writer{EvictionWatermark: m.EvictionWatermark}
		m.Sessions[id] = w
	}
	w.LastIndex = index
	return w
}

// applyCommand executes a command, unless it has been executed already, and sets e.answer.
func (m *Machine) applyCommand(w *writer, c *logEntry, e *execution) {
	if c.key != nil {
		m.use(FeatureKeys)
	}
	if before := w.CachedResponses.find(c.Sequence); before != nil {
		e.answer = m.recall(before.answer())
		return
	}
	if c.SinceIndex < w.EvictionWatermark || c.Sequence < w.AckedBelow { // it may have been executed, or its caller has given up
		e.answer = Response{Expired: true}
		return
	}
	if c.AckedBelow > w.AckedBelow {
		w.AckedBelow = c.AckedBelow
		w.CachedResponses.dropBelow(c.AckedBelow)
	}
	e.command = c.Command
	if c.key == nil {
		m.execute(e)
	} else {
		e.answer = m.withKey(c, func() Response {
			m.execute(e)
			return e.answer
		})
	}
	if r := w.CachedResponses.recordFor(c.Sequence, e.from.following()); !r.addSimilar(&e.answer) {
		r.add(m.store(e.answer))
	}
}

// forgetWriter makes room for one more writer.
func (m *Machine) forgetWriter() {
	if len(m.Sessions) < maxWriters {
		return
	}
	oldest := ""
	for id, w := range m.Sessions { // break ties by id, so that map order doesn't matter
		if o := m.Sessions[oldest]; o == nil || w.LastIndex < o.LastIndex || w.LastIndex == o.LastIndex && id < oldest {
			oldest = id
		}
	}
	m.EvictionWatermark = max(m.EvictionWatermark, m.Sessions[oldest].LastIndex)
	delete(m.Sessions, oldest)
}

// results has the answers that a writer may ask for again, in order of their numbers. Snapshots list them by number.
type results []record

// record has the answers to consecutive commands, usually those of one batch.
type record struct {
	first   uint64
	answers []keptAnswer
}

// keptAnswer is small, because the answers of a batch usually differ only in their results.
type keptAnswer struct {
	result []byte
	rest   *Response
}

func (k keptAnswer) answer() Response {
	a := *k.rest
	a.Result = k.result
	return a
}

func (r *record) end() uint64 { return r.first + uint64(len(r.answers)) }

// search returns the position of the first record that has this number or a higher one.
func (rs *results) search(number uint64) int {
	all := *rs
	if len(all) == 0 || all[len(all)-1].end() <= number {
		return len(all)
	}
	return sort.Search(len(all), func(i int) bool { return all[i].end() > number })
}

// find returns nil for a command without an answer.
func (rs *results) find(number uint64) *keptAnswer {
	if at := rs.search(number); at < len(*rs) && (*rs)[at].first <= number {
		r := &(*rs)[at]
		return &r.answers[number-r.first]
	}
	return nil
}

// recordFor returns the record to which the first answer for a number must be added. more is how many commands follow in its batch.
func (rs *results) recordFor(number uint64, more int) *record {
	at := rs.search(number) - 1
	if at < 0 || (*rs)[at].end() != number || len((*rs)[at].answers) == cap((*rs)[at].answers) {
		at++
		*rs = slices.Insert(*rs, at, record{first: number, answers: make([]keptAnswer, 0, 1+more)})
	}
	return &(*rs)[at]
}

// add takes what bookkeeping.store has returned.
func (r *record) add(a Response) {
	r.answers = append(r.answers, keptAnswer{result: a.Result, rest: &a})
}

// addSimilar adds an answer only if it would be stored like the last one, apart from its result.
func (r *record) addSimilar(a *Response) bool {
	if len(r.answers) == 0 || !a.isResult() || roundtrip.ExceedsDepth(a.Result, deepestResult) {
		return false
	}
	last := r.answers[len(r.answers)-1].rest
	if !last.isResult() || last.TypeHash != a.TypeHash {
		return false
	}
	r.answers = append(r.answers, keptAnswer{result: a.Result, rest: last})
	return true
}

// dropBelow forgets the answers for lower numbers.
func (rs *results) dropBelow(number uint64) {
	at := rs.search(number)
	clear((*rs)[:at])
	if *rs = (*rs)[at:]; len(*rs) > 0 && (*rs)[0].first < number {
		r := &(*rs)[0]
		clear(r.answers[:number-r.first])
		*r = record{first: number, answers: r.answers[number-r.first:]}
	}
}

func (rs *results) all(yield func(number uint64, a Response) bool) {
	for _, r := range *rs {
		for i, kept := range r.answers {
			if !yield(r.first+uint64(i), kept.answer()) {
				return
			}
		}
	}
}

func (rs *results) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(rs.all)) }

func (rs *results) UnmarshalJSON(data []byte) error {
	var byNumber map[uint64]Response
	err := json.Unmarshal(data, &byNumber)
	for _, number := range slices.Sorted(maps.Keys(byNumber)) {
		rs.recordFor(number, 0).add(byNumber[number])
	}
	return err
}
