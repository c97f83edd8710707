package auth

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
)

// Client performs the client side of a handshake, as Spark does. The registrar, tests and benchmarks use it; the
// service itself never opens connections.
type Client struct {
	AppID, Secret string
	// Engine uses the X25519 handshake instead of SASL.
	Engine bool
	// EngineVersion and Cipher are as in Config.
	EngineVersion int
	Cipher        string
	// Encrypt requests auth-conf (SASL only).
	Encrypt bool
}

// Run performs the handshake. call sends an RPC body and returns the response body. The channel is nil if the
// connection stays unencrypted.
func (c Client) Run(call func([]byte) ([]byte, error)) (Channel, error) {
	if c.Engine {
		return c.runEngine(call)
	}
	return c.runSASL(call)
}

// runEngine performs the X25519 handshake, which takes one round trip; see engine.go. The response can be decrypted
// only if the server knows the secret, so the handshake authenticates both sides.
func (c Client) runEngine(call func([]byte) ([]byte, error)) (Channel, error) {
	private, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	challenge := sealAuthMessage(c.AppID, c.Secret, nil, private.PublicKey()).encode()
	raw, err := call(challenge)
	if err != nil {
		return nil, err
	}
	if len(raw) == 0 || raw[0] != tagChallenge {
		return nil, errors.New("not a handshake response")
	}
	m, ok := parseAuthMessage(raw)
	if !ok || m.appID != c.AppID {
		return nil, errors.New("malformed handshake response")
	}
	peer, err := m.open(c.Secret, challenge)
	if err != nil {
		return nil, fmt.Errorf("the server does not know the secret (%w)", err)
	}
	shared, err := private.ECDH(peer)
	if err != nil {
		return nil, err
	}
	keys := engineKeys(shared, append(bytes.Clone(challenge), raw...), c.EngineVersion)
	return keys.channel(c.Cipher, clientEnd), nil
}

// runSASL performs the DIGEST-MD5 exchange, which takes two round trips; see sasl.go. An empty message asks for the
// challenge. The second message proves that the client knows the secret, and the rspauth in its response proves the
// same of the server.
func (c Client) runSASL(call func([]byte) ([]byte, error)) (Channel, error) {
	raw, err := call(encodeSASL(c.AppID, nil))
	if err != nil {
		return nil, err
	}
	challenge, err := parseDirectives(string(raw))
	if err != nil {
		return nil, err
	}
	cnonce := base64.StdEncoding.EncodeToString(randomBytes(saslNonceSize))
	d := digest{secret: c.Secret, nonce: challenge["nonce"], cnonce: cnonce, qop: qopAuth}
	extra := ""
	if c.Encrypt {
		d.qop, extra = qopConf, `,cipher="3des"`
	}
	user := base64.StdEncoding.EncodeToString([]byte(saslUser))
	text := fmt.Sprintf(
		`charset=utf-8,username="%s",realm="default",nonce="%s",nc=%s,cnonce="%s",digest-uri="%s",maxbuf=65536,response=%s,qop=%s%s`,
		user, d.nonce, saslNonceCount, d.cnonce, saslURI, d.response("AUTHENTICATE"), d.qop, extra)
	raw, err = call(encodeSASL(c.AppID, []byte(text)))
	if err != nil {
		return nil, err
	}
	if string(raw) != "rspauth="+d.response("") {
		return nil, errors.New("the server does not know the secret")
	}
	if !c.Encrypt {
		return nil, nil
	}
	return newSASLChannel(d.a1(), clientEnd, 0), nil
}
