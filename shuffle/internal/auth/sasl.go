package auth

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
)

// This file implements SASL DIGEST-MD5 (RFC 2831), as far as Spark's client uses it. The exchange has two round trips.
// The server responds to the client's first message with a challenge that contains a nonce. The client's second message
// has a digest of that nonce and the secret, and chooses the quality of protection (qop): authentication only, or
// encryption too. The server's last response proves that it knows the secret as well.

// Constants of Spark's DIGEST-MD5. The host part of the URI is the string
// "null", because Spark passes no server name to Java's SASL classes.
const (
	saslUser       = "sparkSaslUser"
	saslRealm      = "default"
	saslURI        = "null/default"
	saslNonceCount = "00000001" // each nonce is used only once
	saslCipher     = "3des"
	qopAuth        = "auth"
	qopConf        = "auth-conf"
	zeroBodyHash   = "00000000000000000000000000000000" // replaces the body's hash unless qop is auth
	saslNonceSize  = 30                                 // random bytes in a nonce, before Base64
)

// saslServer holds a handshake's state between its first and second messages.
type saslServer struct {
	appID     string
	secret    string
	hasSecret bool // the application has a secret; if not, the second message fails as with a wrong one
	nonce     string
}

// parseSASL unwraps Spark's SaslMessage, whose tag p[0] the caller has checked. It returns the application ID, which
// identifies the secret, and the SASL payload. The payload extends to the end of p, and its declared length is ignored.
func parseSASL(p []byte) (appID string, payload []byte, ok bool) {
	f := fieldReader{p: p[1:], ok: true}
	appID = string(f.bytes())
	f.i32() // skip the payload's length
	return appID, f.p, f.ok
}

// encodeSASL wraps payload in a SaslMessage.
func encodeSASL(appID string, payload []byte) []byte {
	return appendField(appendField([]byte{tagSASL}, []byte(appID)), payload)
}

// receiveSASL processes one message of the client, and returns the response. The first message, or any with an empty
// payload, starts the exchange and gets a challenge. The next one is verified, and sets h.session if it proves that the
// client knows the secret.
func (h *Handshake) receiveSASL(body []byte) ([]byte, error) {
	appID, payload, ok := parseSASL(body)
	if !ok {
		return nil, errNotSASL
	}
	if h.sasl == nil || len(payload) == 0 {
		h.sasl = &saslServer{appID: appID, nonce: base64.StdEncoding.EncodeToString(randomBytes(saslNonceSize))}
		h.sasl.secret, h.sasl.hasSecret = h.cfg.Secrets(appID)
		return []byte(h.saslChallenge()), nil
	}
	s := h.sasl
	h.sasl = nil // a nonce is valid for one attempt only
	directives, err := parseDirectives(string(payload))
	if err != nil {
		return nil, &Error{Text: "Malformed SASL response: " + err.Error(), Fatal: true}
	}
	if err := h.checkSASL(directives); err != nil {
		return nil, err
	}
	d := digest{secret: s.secret, nonce: s.nonce, cnonce: directives["cnonce"], qop: directives["qop"]}
	digestMatches := subtle.ConstantTimeCompare([]byte(d.response("AUTHENTICATE")), []byte(directives["response"])) == 1
	if !digestMatches || !s.hasSecret || directives["nonce"] != s.nonce || appID != s.appID {
		return nil, errUnauthenticated
	}
	h.session = &Session{AppID: s.appID, Mechanism: "sasl"}
	if d.qop == qopConf {
		h.session.Mechanism = "sasl-conf"
		h.session.Channel = newSASLChannel(d.a1(), serverEnd, h.cfg.MaxEncryptedBlock)
	}
	return []byte("rspauth=" + d.response("")), nil
}

// saslChallenge returns the server's challenge, which offers only 3DES as a cipher. Java's server also offers DES and
// 40-bit RC4, but the list is not protected against tampering, so an attacker on the path could select those.
func (h *Handshake) saslChallenge() string {
	qop := qopConf + "," + qopAuth
	if h.cfg.AlwaysEncrypt {
		qop = qopConf
	}
	return fmt.Sprintf(`realm="%s",nonce="%s",qop="%s",charset=utf-8,cipher="%s",algorithm=md5-sess`,
		saslRealm, h.sasl.nonce, qop, saslCipher)
}

// checkSASL checks that the directives of the client's response are those that Spark sends, and choose only what the
// challenge has offered. It does not verify the digest. Every error is fatal.
func (h *Handshake) checkSASL(directives map[string]string) error {
	reject := func(format string, args ...any) error {
		return &Error{Text: "SASL: " + fmt.Sprintf(format, args...), Fatal: true}
	}
	qop := directives["qop"]
	switch {
	case directives["username"] != base64.StdEncoding.EncodeToString([]byte(saslUser)), directives["realm"] != saslRealm,
		directives["digest-uri"] != saslURI, directives["nc"] != saslNonceCount, directives["cnonce"] == "",
		len(directives["response"]) != 32:
		return reject("not a response of Spark's client")
	case qop != qopAuth && qop != qopConf:
		return reject("protection %q was not offered", qop)
	case qop == qopAuth && h.cfg.AlwaysEncrypt:
		return reject("this server requires encryption (spark.authenticate.enableSaslEncryption)")
	case qop == qopConf && directives["cipher"] != saslCipher:
		return reject("cipher %q was not offered", directives["cipher"])
	}
	return nil
}

// digest computes the hashes of RFC 2831 section 2.1.2.1.
type digest struct{ secret, nonce, cnonce, qop string }

// a1 returns H(A1), from which both sides derive their proofs and the keys for encryption. Spark encodes the user name
// and the secret in Base64 before it passes them to SASL.
func (d digest) a1() [md5.Size]byte {
	user := base64.StdEncoding.EncodeToString([]byte(saslUser))
	password := base64.StdEncoding.EncodeToString([]byte(d.secret))
	h := md5.Sum([]byte(user + ":" + saslRealm + ":" + password))
	return md5.Sum([]byte(string(h[:]) + ":" + d.nonce + ":" + d.cnonce))
}

// response returns the client's proof for method AUTHENTICATE, and the server's
// for "".
func (d digest) response(method string) string {
	a1 := d.a1()
	a2 := method + ":" + saslURI
	if d.qop != qopAuth {
		a2 += ":" + zeroBodyHash
	}
	return hexMD5(hex.EncodeToString(a1[:]) + ":" + d.nonce + ":" + saslNonceCount + ":" + d.cnonce + ":" + d.qop + ":" + hexMD5(a2))
}

func hexMD5(s string) string {
	h := md5.Sum([]byte(s))
	return hex.EncodeToString(h[:])
}

// hmacMD5 returns the HMAC-MD5 of the concatenation of parts.
func hmacMD5(key []byte, parts ...[]byte) []byte {
	h := hmac.New(md5.New, key)
	for _, p := range parts {
		h.Write(p)
	}
	return h.Sum(nil)
}

// parseDirectives parses name=value,name="quoted value",… It refuses a repeated
// name, because client and server could disagree about which value applies.
func parseDirectives(s string) (map[string]string, error) {
	out := map[string]string{}
	for s = strings.TrimLeft(s, ", "); s != ""; s = strings.TrimLeft(s, ", ") {
		name, rest, ok := strings.Cut(s, "=")
		if !ok {
			return nil, fmt.Errorf("no value in %q", s)
		}
		var value string
		if strings.HasPrefix(rest, `"`) {
			if value, rest, ok = unquote(rest[1:]); !ok {
				return nil, fmt.Errorf("unfinished quote after %s", name)
			}
		} else {
			value, rest, _ = strings.Cut(rest, ",")
		}
		if _, duplicate := out[name]; duplicate {
			return nil, fmt.Errorf("%s given twice", name)
		}
		out[name] = value
		s = rest
	}
	return out, nil
}

// unquote reads a quoted string from s, which starts after the opening quote. It returns the unescaped value and the
// text after the closing quote, or false if there is no closing quote.
func unquote(s string) (value, rest string, ok bool) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '"':
			return b.String(), s[i+1:], true
		case '\\':
			i++
			if i == len(s) {
				return "", "", false
			}
		}
		b.WriteByte(s[i])
	}
	return "", "", false
}
