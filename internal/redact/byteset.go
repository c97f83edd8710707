package redact

// byteSet is the set of ASCII characters in a text. Checking it is much faster than searching the text. Other
// bytes are mapped to ASCII characters, which can only cause unnecessary searches.
type byteSet [2]uint64

// bytesOf returns the set of the bytes in text. Bit 6 of a byte selects the word, and the bits below it the position.
func bytesOf(text string) byteSet {
	var low, high uint64 // unlike an array, these stay in registers
	for i := range len(text) {
		upper := uint64(text[i] >> 6 & 1)
		low |= (upper ^ 1) << (text[i] & 63)
		high |= upper << (text[i] & 63)
	}
	return byteSet{low, high}
}

// hasAll reports whether s has every byte that other has.
func (s byteSet) hasAll(other byteSet) bool { return other[0]&^s[0]|other[1]&^s[1] == 0 }

// hasAny reports whether s and other have a byte in common.
func (s byteSet) hasAny(other byteSet) bool { return s[0]&other[0]|s[1]&other[1] != 0 }
