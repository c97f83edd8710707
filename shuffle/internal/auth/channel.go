package auth

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// This file has the two Channels that can follow an AuthEngine handshake: AES-CTR and AES-GCM. saslchannel.go has the
// one for SASL.

// ErrTampered is wrapped by a channel's reader if the data was not encrypted by
// the peer. The connection must be closed.
var ErrTampered = errors.New("encrypted stream is damaged")

// ctrChannel is the Channel for AES-CTR: one continuous keystream in each direction, without integrity protection.
type ctrChannel struct{ in, out cipher.Stream }

// Seal implements Channel. It encrypts p in place.
func (c *ctrChannel) Seal(p []byte) []byte {
	c.out.XORKeyStream(p, p)
	return p
}

// Reader implements Channel.
func (c *ctrChannel) Reader(src io.Reader) io.Reader { return cipher.StreamReader{S: c.in, R: src} }

// The GCM format. Each message is
//
//	total:i64 | headerLen:i8 | salt(K) | noncePrefix(7) | segments
//
// where total is the length of the whole message, and K that of the session key. Each segment has at most 32 KiB,
// including its tag. A segment's nonce is
//
//	noncePrefix(7) | segmentIndex:i32 | isLast:i8
//
// so the segments of a message cannot be reordered or cut off unnoticed.
const (
	gcmSegmentSize = 32<<10 - gcmTagSize // plaintext bytes in a full segment
	gcmTagSize     = 16
	gcmPrefixSize  = 7
	// maxGCMMessage is the maximum size of an incoming message. Spark sends one message per write, so a message
	// holds at least a whole frame.
	maxGCMMessage = 1<<31 - 1
)

// gcmChannel is the Channel for AES-GCM, which uses a separate key for each message.
type gcmChannel struct {
	key []byte // the session key
	out []byte // reused for the result of Seal
}

// headerLen returns the size of a message's header: the headerLen byte itself, the salt and the nonce prefix.
func (c *gcmChannel) headerLen() int { return 1 + len(c.key) + gcmPrefixSize }

// messageCipher returns the cipher for one message. Its key depends on the message's total length, which authenticates
// that field.
func (c *gcmChannel) messageCipher(salt []byte, total uint64) cipher.AEAD {
	info := binary.BigEndian.AppendUint64(nil, total)
	return mustGCM(deriveKey(c.key, salt, string(info), len(c.key)))
}

// Seal implements Channel. It encrypts p as one message.
func (c *gcmChannel) Seal(p []byte) []byte {
	segments := max(1, (len(p)+gcmSegmentSize-1)/gcmSegmentSize)
	total := uint64(8 + c.headerLen() + len(p) + segments*gcmTagSize)
	saltAndPrefix := randomBytes(len(c.key) + gcmPrefixSize) // the salt, followed by the nonce prefix
	out := binary.BigEndian.AppendUint64(c.out[:0], total)
	out = append(append(out, byte(c.headerLen())), saltAndPrefix...)
	aead := c.messageCipher(saltAndPrefix[:len(c.key)], total)
	nonce := append([]byte(nil), saltAndPrefix[len(c.key):]...)
	nonce = append(nonce, make([]byte, 5)...) // space for segmentIndex and isLast
	for i := range segments {
		n := min(gcmSegmentSize, len(p))
		setGCMNonce(nonce, i, i == segments-1)
		out = aead.Seal(out, nonce, p[:n], nil)
		p = p[n:]
	}
	c.out = out
	return out
}

// setGCMNonce writes the segment's index and the isLast flag after the prefix in nonce.
func setGCMNonce(nonce []byte, segment int, last bool) {
	binary.BigEndian.PutUint32(nonce[gcmPrefixSize:], uint32(segment))
	nonce[gcmPrefixSize+4] = 0
	if last {
		nonce[gcmPrefixSize+4] = 1
	}
}

// Reader implements Channel.
func (c *gcmChannel) Reader(src io.Reader) io.Reader {
	return &plainReader{source: &gcmReader{c: c, src: src}}
}

// plainReader turns the pieces of plaintext that source decrypts into a stream.
type plainReader struct {
	source interface{ next() ([]byte, error) }
	plain  []byte // the part of the latest piece that Read has not returned yet
}

func (r *plainReader) Read(p []byte) (n int, err error) {
	for len(r.plain) == 0 {
		if r.plain, err = r.source.next(); err != nil {
			return 0, err
		}
	}
	n = copy(p, r.plain)
	r.plain = r.plain[n:]
	return n, nil
}

// gcmReader decrypts one segment at a time, so it needs only 32 KiB, however long a message claims to be.
type gcmReader struct {
	c         *gcmChannel
	src       io.Reader
	aead      cipher.AEAD // the cipher of the current message
	nonce     [gcmPrefixSize + 5]byte
	remaining int64  // encrypted bytes of the current message that are still to be read
	segment   int    // index of the next segment
	buf       []byte // holds one segment, which is decrypted in place
}

// next reads and decrypts the next segment, which is valid until the next call. It starts a new message if the current one has
// ended.
func (r *gcmReader) next() ([]byte, error) {
	if r.remaining == 0 {
		if err := r.readHeader(); err != nil {
			return nil, err
		}
	}
	if r.buf == nil {
		r.buf = make([]byte, gcmSegmentSize+gcmTagSize)
	}
	sealed := r.buf[:min(r.remaining, int64(len(r.buf)))]
	if _, err := io.ReadFull(r.src, sealed); err != nil {
		return nil, unexpectedEOF(err)
	}
	r.remaining -= int64(len(sealed))
	setGCMNonce(r.nonce[:], r.segment, r.remaining == 0)
	r.segment++
	plain, err := r.aead.Open(sealed[:0], r.nonce[:], sealed, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: segment %d cannot be decrypted", ErrTampered, r.segment-1)
	}
	return plain, nil
}

// readHeader reads the length and the header of the next message, and prepares r for its first segment.
func (r *gcmReader) readHeader() error {
	head := make([]byte, 8+r.c.headerLen())
	if _, err := io.ReadFull(r.src, head); err != nil {
		return err // io.EOF between messages is a clean end of stream
	}
	total := binary.BigEndian.Uint64(head)
	r.remaining = int64(total) - int64(len(head))
	if total > maxGCMMessage || r.remaining < gcmTagSize || int(head[8]) != r.c.headerLen() {
		return fmt.Errorf("%w: message of %d bytes with a header of %d", ErrTampered, total, head[8])
	}
	r.aead = r.c.messageCipher(head[9:9+len(r.c.key)], total)
	copy(r.nonce[:], head[9+len(r.c.key):])
	r.segment = 0
	return nil
}

// unexpectedEOF converts io.EOF in the middle of a message to io.ErrUnexpectedEOF.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
