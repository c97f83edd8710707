package auth

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
)

// This file implements the forward-secure handshake of Spark's AuthEngine. The client sends an ephemeral X25519 public
// key as its challenge, and the server responds with one of its own. Each public key is encrypted under a key derived
// from the application's secret, so only a peer that knows the secret can complete the exchange. Both sides then derive
// the session keys from the X25519 shared secret and the transcript of the two messages. The file ends with the
// wrappers for HKDF, AES and random bytes, which the rest of the package uses too.

// Sizes of the fields of an authMessage, in bytes.
const (
	saltSize   = 16
	nonceSize  = 12
	sealedSize = nonceSize + 32 + 16 // nonce, X25519 public key, GCM tag
)

// authMessage is one side's half of the handshake: a public key, encrypted with
// a key that both sides derive from the secret.
type authMessage struct {
	appID      string
	salt       []byte
	ciphertext []byte // the nonce, followed by the sealed public key
}

// parseAuthMessage parses a challenge or a response, whose tag p[0] the caller has checked. It also checks the sizes of
// the fields, on which open relies.
func parseAuthMessage(p []byte) (m authMessage, ok bool) {
	f := fieldReader{p: p[1:], ok: true}
	m = authMessage{appID: string(f.bytes()), salt: f.bytes(), ciphertext: f.bytes()}
	return m, f.ok && len(f.p) == 0 && len(m.salt) == saltSize && len(m.ciphertext) == sealedSize
}

// encode returns m as the body of an RPC or of its response.
func (m authMessage) encode() []byte {
	p := appendField([]byte{tagChallenge}, []byte(m.appID))
	return appendField(appendField(p, m.salt), m.ciphertext)
}

// additionalData returns the bytes that serve as both the HKDF info and the AEAD's additional data. transcript is nil
// for the challenge. For the response, it is the encoded challenge, which ties the two messages together.
func (m authMessage) additionalData(transcript []byte) []byte {
	return bytes.Join([][]byte{[]byte(m.appID), m.salt, transcript}, nil)
}

// aead returns the AES-128-GCM cipher that protects the public key in m.
func (m authMessage) aead(secret string, transcript []byte) cipher.AEAD {
	return mustGCM(deriveKey([]byte(secret), m.salt, string(m.additionalData(transcript)), 16))
}

// open decrypts the public key in m. It fails if the sender used a different secret or transcript.
func (m authMessage) open(secret string, transcript []byte) (*ecdh.PublicKey, error) {
	raw, err := m.aead(secret, transcript).Open(nil, m.ciphertext[:nonceSize], m.ciphertext[nonceSize:], m.additionalData(transcript))
	if err != nil {
		return nil, err
	}
	return ecdh.X25519().NewPublicKey(raw)
}

// sealAuthMessage returns a message that carries pub, encrypted with a fresh salt and nonce. It is the inverse of open.
func sealAuthMessage(appID, secret string, transcript []byte, pub *ecdh.PublicKey) authMessage {
	m := authMessage{appID: appID, salt: randomBytes(saltSize), ciphertext: randomBytes(nonceSize)}
	// So far, m.ciphertext holds only the nonce. Seal uses it as such, and appends the sealed key to it.
	m.ciphertext = m.aead(secret, transcript).Seal(m.ciphertext, m.ciphertext, pub.Bytes(), m.additionalData(transcript))
	return m
}

// receiveChallenge is the server's side of the handshake. It verifies the client's challenge, sets h.session, and
// returns the response.
func (h *Handshake) receiveChallenge(body []byte) ([]byte, error) {
	m, ok := parseAuthMessage(body)
	if !ok {
		return nil, errUnknownChallenge
	}
	secret, known := h.cfg.Secrets(m.appID)
	if !known {
		return nil, errUnauthenticated
	}
	peer, err := m.open(secret, nil)
	if err != nil {
		return nil, errUnauthenticated
	}
	private, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, errUnauthenticated
	}
	shared, err := private.ECDH(peer)
	if err != nil { // a low-order point
		return nil, errUnauthenticated
	}
	challenge := m.encode()
	response := sealAuthMessage(m.appID, secret, challenge, private.PublicKey()).encode()
	version := max(h.cfg.EngineVersion, 1)
	keys := engineKeys(shared, append(challenge, response...), version)
	h.session = &Session{AppID: m.appID, Mechanism: engineName(version), Channel: keys.channel(h.cfg.Cipher, serverEnd)}
	return response, nil
}

// engineName returns the Session.Mechanism for a version of the engine.
func engineName(version int) string {
	if version == 2 {
		return "engine-v2"
	}
	return "engine-v1"
}

// sessionKeys are the keys that both sides have after a handshake.
type sessionKeys struct {
	key                []byte
	toServer, toClient []byte // CTR's initial counters by direction; not used by GCM
}

// engineKeys derives the session keys from the X25519 shared secret and the transcript. Version 1 uses the raw shared
// secret as an AES-256 key; version 2 derives an AES-128 key from it. The labels "inputIv" and "outputIv" name the
// directions from the client's point of view.
func engineKeys(shared, transcript []byte, version int) sessionKeys {
	k := sessionKeys{
		key:      shared,
		toClient: deriveKey(shared, transcript, "inputIv", aes.BlockSize),
		toServer: deriveKey(shared, transcript, "outputIv", aes.BlockSize),
	}
	if version == 2 {
		k.key = deriveKey(shared, transcript, "derivedKey", 16)
	}
	return k
}

// channel returns the server's or the client's end of the encrypted connection. Any cipherName but
// AESGCM selects AES-CTR.
func (k sessionKeys) channel(cipherName string, server bool) Channel {
	if cipherName == AESGCM {
		return &gcmChannel{key: k.key}
	}
	in, out := k.toServer, k.toClient
	if !server {
		in, out = out, in
	}
	return &ctrChannel{in: mustCTR(k.key, in), out: mustCTR(k.key, out)}
}

// deriveKey derives n bytes from the input keying material ikm with HKDF-SHA256.
func deriveKey(ikm, salt []byte, info string, n int) []byte {
	key, err := hkdf.Key(sha256.New, ikm, salt, info, n)
	if err != nil {
		panic("auth: hkdf of a constant length: " + err.Error()) // only for n > 255 hashes
	}
	return key
}

// mustAES returns the AES cipher for key. It panics unless key has 16, 24 or 32 bytes, and so do mustCTR and mustGCM.
func mustAES(key []byte) cipher.Block {
	b, err := aes.NewCipher(key)
	if err != nil {
		panic("auth: AES key of a wrong size: " + err.Error()) // key sizes were checked earlier
	}
	return b
}

func mustCTR(key, iv []byte) cipher.Stream { return cipher.NewCTR(mustAES(key), iv) }

func mustGCM(key []byte) cipher.AEAD {
	a, err := cipher.NewGCM(mustAES(key))
	if err != nil {
		panic("auth: GCM over AES: " + err.Error())
	}
	return a
}

// randomBytes returns n cryptographically secure random bytes.
func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b) // never fails; the runtime aborts if the kernel has no randomness
	return b
}
