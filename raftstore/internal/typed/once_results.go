package typed

import (
	"encoding/json"
	"maps"
	"slices"
	"sort"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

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
