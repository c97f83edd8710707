package auth

import (
	"cmp"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/subtle"
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"slices"
)

// Sizes in the encrypted SASL stream, in bytes. The plaintext is split into blocks, and each block is sent as
//
//	length:i64 | cipher(msg | pad | mac[0..9]) | 0x0001 | seq:i32
//
// length counts itself too. What follows it is a token as in RFC 2831 section 2.4, whose last two fields are the trailer.
const (
	defaultSASLBlock = 64 << 10
	maxSASLBlock     = 1 << 20
	saslMACSize      = 10
	saslTrailerSize  = 6
)

// saslChannel is the Channel for SASL's auth-conf: 3DES in CBC mode, chained over the whole connection, and an HMAC-MD5
// over each block and its sequence number. The two directions share no mutable state, which lets Seal and the reader
// run concurrently.
type saslChannel struct {
	maxBlock  int // limit on the plaintext of an outgoing token
	enc       cipher.BlockMode
	dec       cipher.BlockMode
	outMACKey []byte
	inMACKey  []byte
	outSeq    uint32    // sequence number of the next token to send
	inSeq     uint32    // sequence number of the next token to receive
	out       []byte    // reused for the result of Seal
	in        []byte    // reused for each incoming token
	src       io.Reader // the encrypted input; set by Reader
}

// newSASLChannel returns the server's or the client's end of a channel. It derives the keys for each direction from a1,
// which is H(A1), and the magic constants of RFC 2831. A maxBlock of 0 selects defaultSASLBlock.
func newSASLChannel(a1 [md5.Size]byte, server bool, maxBlock int) *saslChannel {
	maxBlock = cmp.Or(maxBlock, defaultSASLBlock)
	keyFromMagic := func(magic string) []byte {
		h := md5.Sum(append(a1[:], magic...))
		return h[:]
	}
	const sign, seal = "Digest session key to %s signing key magic constant", "Digest H(A1) to %s sealing key magic constant"
	in, out := "client-to-server", "server-to-client"
	if !server {
		in, out = out, in
	}
	c := &saslChannel{maxBlock: maxBlock, inMACKey: keyFromMagic(fmt.Sprintf(sign, in)), outMACKey: keyFromMagic(fmt.Sprintf(sign, out))}
	block, iv := tripleDES(keyFromMagic(fmt.Sprintf(seal, in)))
	c.dec = cipher.NewCBCDecrypter(block, iv)
	block, iv = tripleDES(keyFromMagic(fmt.Sprintf(seal, out)))
	c.enc = cipher.NewCBCEncrypter(block, iv)
	return c
}

// tripleDES returns the two-key EDE cipher and the IV for the 16-byte sealing key kc. The DES keys come from its first
// 14 bytes, and the IV is its last 8.
func tripleDES(kc []byte) (cipher.Block, []byte) {
	k1, k2 := desKey(kc[:7]), desKey(kc[7:14])
	b, err := des.NewTripleDESCipher(slices.Concat(k1, k2, k1))
	if err != nil {
		panic("auth: 3DES key of a wrong size: " + err.Error())
	}
	return b, kc[8:16]
}

// desKey expands the 7 bytes of k to a DES key. Each of the 8 resulting bytes has 7 key bits, followed by a bit that
// makes its parity odd.
func desKey(k []byte) []byte {
	var v uint64
	for _, b := range k {
		v = v<<8 | uint64(b)
	}
	out := make([]byte, 8)
	for i := range out {
		b := byte(v>>(49-7*i)) << 1
		out[i] = b | byte(1-bits.OnesCount8(b)%2)
	}
	return out
}

// Seal implements Channel. It encrypts p as tokens with at most c.maxBlock bytes of plaintext each.
func (c *saslChannel) Seal(p []byte) []byte {
	c.out = c.out[:0]
	for block := range slices.Chunk(p, c.maxBlock) {
		c.appendToken(block)
	}
	return c.out
}

// appendToken encrypts msg, and appends the token with its length to c.out.
func (c *saslChannel) appendToken(msg []byte) {
	seq := binary.BigEndian.AppendUint32(nil, c.outSeq)
	c.outSeq++
	// There are 1 to 8 bytes of padding, each of which holds their number.
	pad := des.BlockSize - (len(msg)+saslMACSize)%des.BlockSize
	sealedLen := len(msg) + pad + saslMACSize
	c.out = binary.BigEndian.AppendUint64(c.out, uint64(8+sealedLen+saslTrailerSize))
	start := len(c.out)
	c.out = append(c.out, msg...)
	for range pad {
		c.out = append(c.out, byte(pad))
	}
	c.out = append(c.out, hmacMD5(c.outMACKey, seq, msg)[:saslMACSize]...)
	c.enc.CryptBlocks(c.out[start:], c.out[start:])
	c.out = append(append(c.out, 0, 1), seq...) // the trailer: message type 0x0001, and the sequence number
}

// Reader implements Channel.
func (c *saslChannel) Reader(src io.Reader) io.Reader {
	c.src = src
	return &plainReader{source: c}
}

// next reads the next token and returns its message, which is valid until the next call.
func (c *saslChannel) next() ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(c.src, head[:]); err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint64(head[:])) - 8
	// The MAC and the padding take at least two cipher blocks. The 64 bytes allow for them and the trailer.
	if n < 2*des.BlockSize+saslTrailerSize || n > maxSASLBlock+64 || (n-saslTrailerSize)%des.BlockSize != 0 {
		return nil, fmt.Errorf("%w: token of %d bytes", ErrTampered, n)
	}
	c.in = slices.Grow(c.in[:0], int(n))[:n]
	if _, err := io.ReadFull(c.src, c.in); err != nil {
		return nil, unexpectedEOF(err)
	}
	return c.openToken(c.in)
}

// openToken decrypts a token in place, and returns its message. It returns the same error whether the padding, the MAC or
// the trailer is wrong.
func (c *saslChannel) openToken(token []byte) ([]byte, error) {
	sealed, trailer := token[:len(token)-saslTrailerSize], token[len(token)-saslTrailerSize:]
	c.dec.CryptBlocks(sealed, sealed)
	seq := binary.BigEndian.AppendUint32(nil, c.inSeq)
	padded, mac := sealed[:len(sealed)-saslMACSize], sealed[len(sealed)-saslMACSize:]
	pad := int(padded[len(padded)-1])
	padOK := pad >= 1 && pad <= des.BlockSize && pad <= len(padded)
	if !padOK {
		pad = 0 // continue, so that a bad pad takes as long as a bad MAC
	}
	msg := padded[:len(padded)-pad]
	want := hmacMD5(c.inMACKey, seq, msg)[:saslMACSize]
	macOK := subtle.ConstantTimeCompare(mac, want) == 1
	trailerOK := trailer[0] == 0 && trailer[1] == 1 && string(trailer[2:]) == string(seq)
	if !macOK || !padOK || !trailerOK {
		return nil, fmt.Errorf("%w: token %d", ErrTampered, c.inSeq)
	}
	c.inSeq++
	return msg, nil
}
