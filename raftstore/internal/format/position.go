package format

// Position is the end of a log: the term and the index of its last entry. Positions are ordered as in Raft's voting
// rule, first by term and then by index. The zero value is the position of an empty log.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Before reports whether a log that ends at p is less up to date than one that ends at q.
func (p Position) Before(q Position) bool {
	return p.Term < q.Term || (p.Term == q.Term && p.Index < q.Index)
}

// Max returns the more up to date of two positions.
func (p Position) Max(q Position) Position {
	if p.Before(q) {
		return q
	}
	return p
}
