package typed

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// The members of a successful Response in data format 1, in the order in which they are written. Almost every command
// has such a response, so it is encoded and decoded by hand, for speed. They match the tags of Response.
const (
	typeHashMember = `{"shape":`
	hintsMember    = `,"hints":`
	resultMember   = `,"result":`
	indexMember    = `,"index":`
)

// encode returns the JSON of r. Anything but an intact result with a type hash and an index is left to encoding/json.
func (r *Response) encode() []byte {
	if r.TypeHash == "" || !r.isResult() || r.Index == 0 {
		b, _ := json.Marshal(*r) // can't fail: its parts are valid
		return b
	}
	b := make([]byte, 0, len(r.Result)+len(r.Hints)+64)
	b = append(append(b, typeHashMember+`"`...), r.TypeHash...)
	b = append(b, '"')
	if r.Hints != nil {
		b = append(append(b, hintsMember...), r.Hints...)
	}
	b = append(append(b, resultMember...), r.Result...)
	b = strconv.AppendUint(append(b, indexMember...), r.Index, 10)
	return append(b, '}')
}

// scanResponse is the fast path for decoding what Response.encode has written by hand. If ok is false, the caller must
// use encoding/json. The response shares the memory of data.
func scanResponse(data []byte) (resp Response, ok bool) {
	rest, closed := bytes.CutSuffix(data, []byte("}"))
	rest, index := cutLastNumber(rest, indexMember)
	s := scanner{rest: rest}
	resp.TypeHash = s.text(typeHashMember)
	if s.skip(hintsMember) {
		resp.Hints = s.upTo(resultMember)
	}
	s.expect(resultMember)
	// The result is not parsed: it is whatever is left. A LostReason would follow it, and so needs the slow path.
	resp.Result, resp.Index = s.rest, uint64(index)
	return resp, closed && index != 0 && !s.failed && !bytes.Contains(resp.Result, []byte(`,"lost":`))
}
