package auth

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/subtle"
	"math/big"
)

// This file implements the server's side of the AuthEngine protocol of Spark 2.2.0 to 3.1.2. Both sides derive a key
// from the secret and the client's nonce. The client encrypts its application ID, the nonce and a random number with
// that key. The server responds with the same data, but with the number increased by one, and adds the salt and the IVs
// for the session. The protocol is insecure; see Config.Legacy.

// The parameters that the legacy protocol negotiates, and their accepted values. The client chooses the iteration
// count, and each iteration costs the server time.
const (
	legacyKDF           = "PBKDF2WithHmacSHA1"
	legacyMaxIterations = 100_000
	legacySaltSize      = 16 // the size of the salt for the session key, in bytes
)

// legacyChallenge is the client's only message. The client chooses the parameters of the key derivation and the cipher.
type legacyChallenge struct {
	appID      string
	kdf        string
	iterations int
	cipher     string
	keyBits    int
	nonce      []byte
	challenge  []byte // encrypted: appID, nonce, and the number to increase
}

// parseLegacyChallenge parses a message whose tag p[0] the caller has checked.
func parseLegacyChallenge(p []byte) (m legacyChallenge, ok bool) {
	f := fieldReader{p: p[1:], ok: true}
	m = legacyChallenge{
		appID: string(f.bytes()), kdf: string(f.bytes()), iterations: f.i32(),
		cipher: string(f.bytes()), keyBits: f.i32(), nonce: f.bytes(), challenge: f.bytes(),
	}
	return m, f.ok && len(f.p) == 0
}

// isSupported reports whether the server accepts the parameters that the client has chosen.
func (m legacyChallenge) isSupported() bool {
	return m.kdf == legacyKDF && m.cipher == AESCTR && len(m.nonce) > 0 &&
		m.iterations > 0 && m.iterations <= legacyMaxIterations &&
		(m.keyBits == 128 || m.keyBits == 192 || m.keyBits == 256)
}

// deriveKey derives an AES key from secret and salt, with the client's parameters for PBKDF2.
func (m legacyChallenge) deriveKey(secret string, salt []byte) ([]byte, error) {
	return pbkdf2.Key(sha1.New, secret, salt, m.iterations, m.keyBits/8)
}

// streams returns the two keystreams of the handshake itself. Both directions
// start with the same key and counter, which is one of the protocol's
// weaknesses.
func (m legacyChallenge) streams(key []byte) (in, out cipher.Stream) {
	iv := make([]byte, aes.BlockSize)
	copy(iv, m.nonce)
	return mustCTR(key, iv), mustCTR(key, iv)
}

// receiveLegacy verifies the client's challenge, sets h.session, and returns the response.
func (h *Handshake) receiveLegacy(body []byte) ([]byte, error) {
	m, ok := parseLegacyChallenge(body)
	if !ok || !m.isSupported() {
		return nil, errUnknownChallenge
	}
	secret, known := h.cfg.Secrets(m.appID)
	if !known {
		return nil, errUnauthenticated
	}
	key, err := m.deriveKey(secret, m.nonce)
	if err != nil {
		return nil, errUnauthenticated
	}
	in, out := m.streams(key)
	plain := make([]byte, len(m.challenge))
	in.XORKeyStream(plain, m.challenge)
	// The plaintext starts with the expected prefix only if the client knows the secret.
	prefix := append([]byte(m.appID), m.nonce...)
	if len(plain) <= len(prefix) || subtle.ConstantTimeCompare(plain[:len(prefix)], prefix) != 1 {
		return nil, errUnauthenticated
	}
	response := append(bytes.Clone(prefix), plusOne(plain[len(prefix):])...)
	salt := randomBytes(legacySaltSize)
	outIV, inIV := randomBytes(aes.BlockSize), randomBytes(aes.BlockSize)
	sessionKey, err := m.deriveKey(secret, salt)
	if err != nil {
		return nil, errUnauthenticated
	}
	reply := []byte{tagChallenge} // the same byte as the new protocol's messages
	for _, part := range [][]byte{response, salt, outIV, inIV} {
		sealed := make([]byte, len(part))
		out.XORKeyStream(sealed, part)
		reply = appendField(reply, sealed)
	}
	h.session = &Session{
		AppID: m.appID, Mechanism: "engine-legacy",
		Channel: sessionKeys{key: sessionKey, toServer: inIV, toClient: outIV}.channel(AESCTR, serverEnd),
	}
	return reply, nil
}

// plusOne adds one to b, a big-endian number in two's complement, and returns the sum in as few bytes as that format
// allows. It matches Java's new BigInteger(b).add(ONE).toByteArray(). b must not be empty.
func plusOne(b []byte) []byte {
	v := new(big.Int).SetBytes(b)
	if b[0]&0x80 != 0 { // b is negative, but SetBytes has read it as unsigned
		v.Sub(v, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	v.Add(v, big.NewInt(1))
	if v.Sign() < 0 {
		// BitLen of -v-1 is the number of bits below the sign bit.
		n := new(big.Int).Not(v).BitLen()/8 + 1
		return new(big.Int).Add(v, new(big.Int).Lsh(big.NewInt(1), uint(8*n))).Bytes()
	}
	return v.FillBytes(make([]byte, v.BitLen()/8+1))
}
