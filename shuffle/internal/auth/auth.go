package auth

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// This file has what the mechanisms share: the configuration, the Handshake that picks a mechanism by the first byte of
// a message, and the encoding of the fields in those messages.

// Secrets returns the shared secret of an application, and false if there is none. It must be
// safe for concurrent use.
type Secrets func(appID string) (secret string, ok bool)

// Config determines which handshakes a server accepts. With only Secrets set, it accepts only
// SASL.
type Config struct {
	Secrets Secrets
	// Crypto accepts AuthEngine handshakes (spark.network.crypto.enabled).
	Crypto bool
	// SASLFallback accepts SASL even if Crypto is on (spark.network.crypto.saslFallback).
	SASLFallback bool
	// Legacy accepts the AuthEngine protocol of Spark 2.2.0 to 3.1.2. An eavesdropper can recover its session key
	// (CVE-2021-38296).
	Legacy bool
	// Cipher is spark.network.crypto.cipher: AESCTR (default) or AESGCM.
	Cipher string
	// EngineVersion is spark.network.crypto.authEngineVersion: 1 (default) or 2.
	EngineVersion int
	// AlwaysEncrypt refuses SASL without encryption (spark.network.sasl.serverAlwaysEncrypt).
	AlwaysEncrypt bool
	// MaxEncryptedBlock limits the plaintext size of an outgoing SASL block
	// (spark.network.sasl.maxEncryptedBlockSize). Default 64 KiB.
	MaxEncryptedBlock int
}

// The ciphers of Config.Cipher.
const (
	AESCTR = "AES/CTR/NoPadding"
	AESGCM = "AES/GCM/NoPadding"
)

// Validate returns an error if the settings cannot work.
func (c *Config) Validate() error {
	switch {
	case c.Secrets == nil:
		return errors.New("authentication needs secrets")
	case c.Cipher != "" && c.Cipher != AESCTR && c.Cipher != AESGCM:
		return fmt.Errorf("spark.network.crypto.cipher %q is not supported: use %s or %s", c.Cipher, AESCTR, AESGCM)
	case c.EngineVersion < 0 || c.EngineVersion > 2:
		return fmt.Errorf("spark.network.crypto.authEngineVersion %d is not supported: use 1 or 2", c.EngineVersion)
	case c.MaxEncryptedBlock < 0 || c.MaxEncryptedBlock > maxSASLBlock:
		return fmt.Errorf("spark.network.sasl.maxEncryptedBlockSize %d is not in 1 to %d", c.MaxEncryptedBlock, maxSASLBlock)
	}
	return nil
}

// Session is the result of a handshake.
type Session struct {
	AppID     string  // the application whose secret the peer knows
	Mechanism string  // for logs: "sasl", "sasl-conf", "engine-v1", "engine-v2", "engine-legacy"
	Channel   Channel // nil: the connection stays unencrypted
}

// Channel encrypts one connection in both directions. Seal and Reader may be used
// concurrently, each by one goroutine.
type Channel interface {
	// Seal encrypts p, which it may overwrite. The returned bytes are valid until the next
	// call.
	Seal(p []byte) []byte
	// Reader decrypts the data from src. Call it only once.
	Reader(src io.Reader) io.Reader
}

// The two ends of a Channel, as values for the server parameter of sessionKeys.channel and newSASLChannel.
const (
	serverEnd = true
	clientEnd = false
)

// Error is a failed handshake step. Its text is sent to the peer and contains no secrets.
type Error struct {
	Text  string
	Fatal bool // the connection must be closed after the response
}

// Error returns e.Text.
func (e *Error) Error() string { return e.Text }

// Errors of a handshake. errUnauthenticated covers both a wrong secret and an unknown application, so that a peer cannot
// probe for application IDs.
var (
	errUnauthenticated  = &Error{Text: "Authentication failed.", Fatal: true}
	errNotSASL          = &Error{Text: "Expected SaslMessage, received something else (maybe your client does not have SASL enabled?)"}
	errUnknownChallenge = &Error{Text: "Unknown challenge message.", Fatal: true}
)

// The first byte of each handshake message.
const (
	tagSASL      = 0xEA // both client messages of SASL
	tagLegacy    = 0xFA // the challenge of the legacy AuthEngine protocol
	tagChallenge = 0xFB // the X25519 challenge, and the responses of both AuthEngine protocols
)

// maxMessage is the maximum size of a handshake message; real ones are a few hundred bytes.
const maxMessage = 16 << 10

// Handshake authenticates one connection. It is not safe for concurrent use.
type Handshake struct {
	cfg     *Config
	sasl    *saslServer // set between the two messages of a SASL exchange
	session *Session    // nil until the handshake has succeeded
}

// NewHandshake starts the handshake of one connection; cfg is not changed.
func NewHandshake(cfg *Config) *Handshake { return &Handshake{cfg: cfg} }

// Session returns nil until the handshake has succeeded. The session takes effect after the reply to the last
// handshake message.
func (h *Handshake) Session() *Session { return h.session }

// Receive processes the body of an RPC and returns the body of the response. Every error is
// an [*Error]; unless it is fatal, the peer may start again.
func (h *Handshake) Receive(body []byte) (reply []byte, err error) {
	switch {
	case len(body) == 0 || len(body) > maxMessage:
		return nil, errUnknownChallenge
	case body[0] == tagSASL && (!h.cfg.Crypto || h.cfg.SASLFallback):
		return h.receiveSASL(body)
	case body[0] == tagChallenge && h.cfg.Crypto:
		return h.receiveChallenge(body)
	case body[0] == tagLegacy && h.cfg.Crypto && h.cfg.Legacy:
		return h.receiveLegacy(body)
	case h.cfg.Crypto && !h.cfg.SASLFallback:
		return nil, errUnknownChallenge
	}
	return nil, errNotSASL
}

// fieldReader reads the fields of a handshake message from p. ok must start as true, and becomes false once a field is
// truncated or invalid, so callers check it once at the end.
type fieldReader struct {
	p  []byte
	ok bool
}

// i32 reads a signed, big-endian 32-bit integer.
func (f *fieldReader) i32() int {
	if len(f.p) < 4 {
		f.ok = false
		return 0
	}
	v := int32(binary.BigEndian.Uint32(f.p))
	f.p = f.p[4:]
	return int(v)
}

// bytes reads a field that is prefixed with its length. The result aliases the message.
func (f *fieldReader) bytes() []byte {
	n := f.i32()
	if !f.ok || n < 0 || n > len(f.p) {
		f.ok = false
		return nil
	}
	b := f.p[:n]
	f.p = f.p[n:]
	return b
}

// appendField appends b to p, prefixed with its length, as fieldReader.bytes expects it.
func appendField(p []byte, b []byte) []byte {
	return append(binary.BigEndian.AppendUint32(p, uint32(len(b))), b...)
}
