package typed

// source is the encoded form of a command: a position in a batch, or else a JSON entry.
type source struct {
	batch    *batch
	position int
	entry    []byte
}

// asEntry returns an entry that this machine can decode.
func (s source) asEntry() []byte {
	if s.batch == nil {
		return s.entry
	}
	return s.batch.alone(s.position, s.batch.TypeHash)
}

// following returns how many commands come after it in its batch.
func (s source) following() int {
	if s.batch == nil {
		return 0
	}
	return len(s.batch.commands) - s.position - 1
}

// Hook gets a command as a JSON entry, while the state is not locked. It may be nil.
type Hook func(entry []byte)

func (h Hook) call(s source) {
	switch {
	case h == nil:
	case s.batch == nil:
		h(s.entry)
	default:
		h(s.batch.alone(s.position, unknownShape))
	}
}
