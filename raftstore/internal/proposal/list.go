package proposal

import "encoding/binary"

// A list is a sequence of byte strings, each preceded by its length. It is the format of a log entry with several commands,
// and of the commands and results in a call of ProposeBatch. Earlier releases read it too, so it must not change.

// LengthSize is the size in bytes of the big-endian length that precedes each item of a list.
const LengthSize = 4

// EncodeList copies items into a list.
func EncodeList(items [][]byte) []byte {
	size := 0
	for _, item := range items {
		size += LengthSize + len(item)
	}
	list := make([]byte, 0, size)
	for _, item := range items {
		list = binary.BigEndian.AppendUint32(list, uint32(len(item)))
		list = append(list, item...)
	}
	return list
}

// DecodeList returns the items of a list, which share its memory. ok is false if the list is truncated.
func DecodeList(list []byte) (items [][]byte, ok bool) {
	items = make([][]byte, 0, ListLen(list))
	for len(list) > 0 {
		var item []byte
		if item, list, ok = CutList(list); !ok {
			return nil, false
		}
		if len(item) == 0 {
			item = nil // an empty item that is sent on its own also arrives as nil
		}
		items = append(items, item)
	}
	return items, true
}

// ListLen returns the number of complete items in a list.
func ListLen(list []byte) (n int) {
	for _, rest, ok := CutList(list); ok; _, rest, ok = CutList(rest) {
		n++
	}
	return n
}

// CutList returns the first item of a list, and the rest of the list. ok is false if there is no complete item. The item's
// capacity is limited, so appending to it cannot overwrite the rest.
func CutList(list []byte) (item, rest []byte, ok bool) {
	if len(list) < LengthSize {
		return nil, nil, false
	}
	size, rest := binary.BigEndian.Uint32(list), list[LengthSize:]
	if uint64(size) > uint64(len(rest)) {
		return nil, nil, false
	}
	return rest[:size:size], rest[size:], true
}
