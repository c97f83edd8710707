package proposal

import "encoding/binary"

// LengthSize is the size of the big-endian length that precedes each item of a list. Shared log entries are such
// lists, and so are the commands and results that nodes exchange.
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

// DecodeList returns the items of a list, which share its memory. ok is false if the list is cut off.
func DecodeList(list []byte) (items [][]byte, ok bool) {
	items = make([][]byte, 0, ListLen(list))
	for len(list) > 0 {
		var item []byte
		if item, list, ok = CutList(list); !ok {
			return nil, false
		}
		if len(item) == 0 {
			item = nil // as it is when it travels alone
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

// CutList returns the first item of a list, and the list without it. ok is false if there is no complete item.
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
