package proposal

import "encoding/binary"

// LengthSize is the size of the big-endian length that precedes each item of a list. Shared log entries are such
// lists, and so are the commands and results that nodes exchange.
const LengthSize = 4

// Join copies items into a list.
func Join(items [][]byte) []byte {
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

// Split returns the items of a list, which share its memory. ok is false if the list is cut off.
func Split(list []byte) (items [][]byte, ok bool) {
	for len(list) >= LengthSize {
		size := binary.BigEndian.Uint32(list)
		list = list[LengthSize:]
		if uint64(size) > uint64(len(list)) {
			return nil, false
		}
		var item []byte // an empty one is nil, as it is when it travels alone
		if size > 0 {
			item = list[:size:size]
		}
		items, list = append(items, item), list[size:]
	}
	return items, len(list) == 0
}
