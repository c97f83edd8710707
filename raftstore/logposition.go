package raftstore

// logPosition is the end of a log, ordered as in raft's voting rule.
type logPosition struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

func (p logPosition) before(q logPosition) bool {
	return p.Term < q.Term || p.Term == q.Term && p.Index < q.Index
}
