package typed

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// An answer with nothing but a result and an index is written and read by hand, because every command has one.
const (
	shapeMember  = `{"shape":`
	hintsMember  = `,"hints":`
	resultMember = `,"result":`
	indexMember  = `,"index":`
)

func (a *Response) encode() []byte {
	if a.TypeHash == "" || !a.isResult() || a.Index == 0 {
		b, _ := json.Marshal(*a) // can't fail: its parts are valid
		return b
	}
	b := make([]byte, 0, len(a.Result)+len(a.Hints)+64)
	b = append(append(b, shapeMember+`"`...), a.TypeHash...)
	b = append(b, '"')
	if a.Hints != nil {
		b = append(append(b, hintsMember...), a.Hints...)
	}
	b = append(append(b, resultMember...), a.Result...)
	b = strconv.AppendUint(append(b, indexMember...), a.Index, 10)
	return append(b, '}')
}

func scanAnswer(data []byte) (a Response, ok bool) {
	rest, closed := bytes.CutSuffix(data, []byte("}"))
	rest, index := cutLastNumber(rest, indexMember)
	s := scanner{rest: rest}
	a.TypeHash = s.text(shapeMember)
	if s.skip(hintsMember) {
		a.Hints = s.upTo(resultMember)
	}
	s.expect(resultMember)
	a.Result, a.Index = s.rest, uint64(index)
	return a, closed && index != 0 && !s.failed && !bytes.Contains(a.Result, []byte(`,"lost":`))
}
