package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// Answer returns the Stamp.Answer of a command that succeeded within the last day, with its result, or nil.
func (v *View) Answer(id []byte) *fsmpb.Answer { return v.records.answer(id) }

func (t *trees) answer(id []byte) *fsmpb.Answer {
	m, found := t.memos[requestAnswers].byKey.Get(string(id))
	if !found {
		return nil
	}
	a := new(fsmpb.Answer)
	m.decode(a)
	return a
}

func (t *txn) keepAnswer(a *fsmpb.Answer, r *fsmpb.Result) {
	if len(a.GetId()) > 0 && t.set >= commandset.AnswersSince && !Code(r.Code).Refused() {
		t.keepMemo(requestAnswers, string(a.Id), &fsmpb.Answer{Draft: a.Draft, Code: r.Code, DriverId: r.DriverId, Files: r.Files})
	}
}
