package auth

import (
	"bytes"
	"crypto/ecdh"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func secrets(appID string) (string, bool) {
	return map[string]string{"app": "secret", "appId": "secret", "other": "different"}[appID], appID != "unknown"
}

func TestDigestMatchesJava(t *testing.T) {
	tests := []struct{ name, nonce, cnonce, qop, response, proof string }{
		{"auth", "dIJhaRgqPAIHsRiXYnmhyd+DqlwSmLpoajNYkTQL", "L+x4JekzodK76tsXwRYQC9Prj4AfaB1c24x/hMVI", "auth",
			"ec04485206e6d66388568338eb2b0b0c", "1e952e9f746b3cdbc34d4663fbf0692f"},
		{"auth-conf", "iAGorp37kxpYklW3WQV7Hv2c4HhyiGYR7GvurfWi", "XKBLkzhB3V2los+Vp7fmlB7QIsLN42KhsO5aZ5Is", "auth-conf",
			"aad7ba97b62f6a18d444ae4420f1938a", "ac16c8b7e943d8312109e23dcd39da3d"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			d := digest{secret: "secret", nonce: tt.nonce, cnonce: tt.cnonce, qop: tt.qop}
			if got := d.response("AUTHENTICATE"); got != tt.response {
				t.Errorf("response %s, Java gives %s", got, tt.response)
			}
			if got := d.response(""); got != tt.proof {
				t.Errorf("rspauth %s, Java gives %s", got, tt.proof)
			}
		})
	}
}

func TestSASLTokenMatchesJava(t *testing.T) {
	d := digest{secret: "secret", nonce: "iAGorp37kxpYklW3WQV7Hv2c4HhyiGYR7GvurfWi", cnonce: "XKBLkzhB3V2los+Vp7fmlB7QIsLN42KhsO5aZ5Is", qop: qopConf}
	got := newSASLChannel(d.a1(), false, 0).Seal([]byte("hello"))
	want := append(binary.BigEndian.AppendUint64(nil, 8+22), unhex(t, "01b8aae724784f2641fc339d5ed04e40000100000000")...)
	if !bytes.Equal(got, want) {
		t.Fatalf("token %x, Java gives %x", got, want)
	}
	plain := make([]byte, 5)
	_, err := io.ReadFull(newSASLChannel(d.a1(), true, 0).Reader(bytes.NewReader(want)), plain)
	assert.ErrorIs(t, "opening the token", err, nil)
	assert.Equal(t, "the opened token", string(plain), "hello")
}

func TestEngineMatchesSpark(t *testing.T) {
	challenge := unhex(t, "fb00000005617070496400000010057d07daf157155c362aeba1ec46c8650000003cfa859dc85b04c84e3e433acd5b211c91996d9ef1cbda039e9e5bf247ee9a0db0715f3b31ec8d2e66b440dc3011c712b03468eef188ed3eb27e5b55ae")
	response := unhex(t, "fb00000005617070496400000010f67f8161ea639de40d0337357c95bb9a0000003c0426a81821288ad7d96ce34c8abb605b79e9491260110f76318bca74271f240179b522cebbdd5c9826cc437e171df393d87273da163f653efa4e8df4")
	m, ok := parseAuthMessage(challenge)
	assert.Equal(t, "whether the challenge can be parsed", ok, true)
	assert.Equal(t, "the application of the challenge", m.appID, "appId")
	if !bytes.Equal(m.encode(), challenge) {
		t.Error("challenge does not survive a round trip")
	}
	client, err := m.open("secret", nil)
	assert.ErrorIs(t, "opening the challenge", err, nil)
	wantKey := unhex(t, "1f2aef4f3ae6946594bde153cd0639ea8610d190b55f8b6d49a909949c392d58")
	if !bytes.Equal(client.Bytes(), wantKey) {
		t.Fatalf("the client's public key: got %x, want %x", client.Bytes(), wantKey)
	}
	if _, err := m.open("guess", nil); err == nil {
		t.Error("challenge opens with a wrong secret")
	}
	r, _ := parseAuthMessage(response)
	server, err := r.open("secret", challenge)
	if err != nil {
		t.Fatal(err)
	}
	private, err := ecdh.X25519().NewPrivateKey(unhex(t, "2f2960384862002fd8059f24b25286139a0772fd025a290cef62aab465f6919a"))
	if err != nil {
		t.Fatal(err)
	}
	shared, err := private.ECDH(server)
	if err != nil {
		t.Fatal(err)
	}
	transcript := append(bytes.Clone(challenge), response...)
	v1, v2 := engineKeys(shared, transcript, 1), engineKeys(shared, transcript, 2)
	for name, pair := range map[string][2]string{
		"v1 key":          {hex.EncodeToString(v1.key), "36e1cd00d344ee177e7a0ad4764c40022955e9356b2e753c21e45d5f699a0d49"},
		"v2 key":          {hex.EncodeToString(v2.key), "5d4838e879f127d6663e5f75a4792f9b"},
		"server's stream": {hex.EncodeToString(v1.toClient), "2a64d2c47cd75f5fe79bd63915c74a09"},
		"client's stream": {hex.EncodeToString(v1.toServer), "d21b152c79b032c066c5123974ecf555"},
	} {
		if pair[0] != pair[1] {
			t.Errorf("%s is %s, Spark's %s", name, pair[0], pair[1])
		}
	}
	c := v1.channel(AESCTR, false)
	if got := append(bytes.Clone(c.Seal([]byte("hello"))), c.Seal([]byte("world"))...); hex.EncodeToString(got) != "30e9ce089633d41c7531" {
		t.Errorf("stream encrypts to %x", got)
	}
}

func TestHandshakesOpenAChannel(t *testing.T) {
	tests := []struct {
		name      string
		server    Config
		client    Client
		mechanism string
	}{
		{"SASL", Config{}, Client{}, "sasl"},
		{"SASL encrypted", Config{MaxEncryptedBlock: 100}, Client{Encrypt: true}, "sasl-conf"},
		{"SASL encrypted at the server's request", Config{AlwaysEncrypt: true}, Client{Encrypt: true}, "sasl-conf"},
		{"SASL as fallback", Config{Crypto: true, SASLFallback: true}, Client{}, "sasl"},
		{"engine 1", Config{Crypto: true}, Client{Engine: true, EngineVersion: 1}, "engine-v1"},
		{"engine 2", Config{Crypto: true, EngineVersion: 2}, Client{Engine: true, EngineVersion: 2}, "engine-v2"},
		{"engine 1 with GCM", Config{Crypto: true, Cipher: AESGCM}, Client{Engine: true, EngineVersion: 1, Cipher: AESGCM}, "engine-v1"},
		{"engine 2 with GCM", Config{Crypto: true, Cipher: AESGCM, EngineVersion: 2}, Client{Engine: true, EngineVersion: 2, Cipher: AESGCM}, "engine-v2"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tt.server.Secrets = secrets
			tt.client.AppID, tt.client.Secret = "app", "secret"
			if err := tt.server.Validate(); err != nil {
				t.Fatal(err)
			}
			h := NewHandshake(&tt.server)
			channel, err := tt.client.Run(h.Receive)
			if err != nil {
				t.Fatal(err)
			}
			s := h.Session()
			if s == nil || s.AppID != "app" || s.Mechanism != tt.mechanism {
				t.Fatalf("session %+v, want app by %s", s, tt.mechanism)
			}
			if (channel == nil) != (s.Channel == nil) {
				t.Fatalf("encrypted on one side only: client %v, server %v", channel, s.Channel)
			}
			if channel != nil {
				talk(t, channel, s.Channel)
				talk(t, s.Channel, channel)
			}
		})
	}
}

// talk sends messages of various sizes in one direction and checks what
// arrives.
func talk(t *testing.T, from, to Channel) {
	t.Helper()
	var sent, sealed bytes.Buffer
	for _, n := range []int{1, 5, 0, 8, 99, 100, 101, gcmSegmentSize - 1, gcmSegmentSize, gcmSegmentSize + 1, 200_000} {
		msg := bytes.Repeat([]byte{byte(n)}, n)
		sent.Write(msg)
		sealed.Write(from.Seal(msg))
	}
	got, err := io.ReadAll(to.Reader(iotest.HalfReader(&sealed)))
	assert.ErrorIs(t, "reading the sealed messages", err, nil)
	if !bytes.Equal(got, sent.Bytes()) {
		t.Fatalf("what has arrived: got %v bytes that differ, want the %v bytes that were sent", len(got), sent.Len())
	}
}

func TestInvalidHandshakesAreRefused(t *testing.T) {
	ok := Client{AppID: "app", Secret: "secret"}
	tests := []struct {
		name   string
		server Config
		client Client
		text   string
		fatal  bool
	}{
		{"wrong secret, SASL", Config{}, Client{AppID: "app", Secret: "guess"}, "Authentication failed.", true},
		{"unknown application, SASL", Config{}, Client{AppID: "unknown", Secret: ""}, "Authentication failed.", true},
		{"wrong secret, engine", Config{Crypto: true}, Client{AppID: "app", Secret: "guess", Engine: true}, "Authentication failed.", true},
		{"another application's secret", Config{Crypto: true}, Client{AppID: "other", Secret: "secret", Engine: true}, "Authentication failed.", true},
		{"unknown application, engine", Config{Crypto: true}, Client{AppID: "unknown", Engine: true}, "Authentication failed.", true},
		{"no encryption although required", Config{AlwaysEncrypt: true}, ok, "requires encryption", true},
		{"SASL without fallback", Config{Crypto: true}, ok, "Unknown challenge message.", true},
		{"engine where only SASL is on", Config{}, Client{AppID: "app", Secret: "secret", Engine: true}, "Expected SaslMessage", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tt.server.Secrets = secrets
			h := NewHandshake(&tt.server)
			_, err := tt.client.Run(h.Receive)
			var e *Error
			if !errors.As(err, &e) || !strings.Contains(e.Text, tt.text) || e.Fatal != tt.fatal {
				t.Fatalf("got %#v, want %q, fatal %v", err, tt.text, tt.fatal)
			}
			if h.Session() != nil {
				t.Fatal("session despite the refusal")
			}
		})
	}
}

func TestSASLResponseCannotBeReplayed(t *testing.T) {
	var taped []byte
	cfg := &Config{Secrets: secrets}
	h := NewHandshake(cfg)
	_, err := Client{AppID: "app", Secret: "secret"}.Run(func(p []byte) ([]byte, error) {
		taped = bytes.Clone(p)
		return h.Receive(p)
	})
	if err != nil {
		t.Fatal(err)
	}
	second := NewHandshake(cfg)
	if _, err := second.Receive(encodeSASL("app", nil)); err != nil {
		t.Fatal(err)
	}
	_, err = second.Receive(taped)
	if err == nil {
		t.Fatal("a response recorded from another connection: got no error, want one")
	}
	if second.Session() != nil {
		t.Fatal("a response recorded from another connection: got a session, want none")
	}
}

func TestLegacyHandshakeAuthenticatesOnlyValidChallenges(t *testing.T) {
	h := NewHandshake(&Config{Secrets: secrets, Crypto: true, Legacy: true})
	m := legacyChallenge{appID: "app", kdf: legacyKDF, iterations: 1024, cipher: AESCTR, keyBits: 128, nonce: randomBytes(16)}
	key, err := m.deriveKey("secret", m.nonce)
	if err != nil {
		t.Fatal(err)
	}
	in, out := m.streams(key)
	c := randomBytes(16)
	m.challenge = []byte("app" + string(m.nonce) + string(c))
	out.XORKeyStream(m.challenge, m.challenge)
	reply, err := h.Receive(m.encode())
	if err != nil {
		t.Fatal(err)
	}
	f := fieldReader{p: reply[1:], ok: true}
	parts := [][]byte{f.bytes(), f.bytes(), f.bytes(), f.bytes()}
	if reply[0] != tagChallenge || !f.ok || len(f.p) != 0 {
		t.Fatalf("reply = %x, want a complete challenge message without trailing bytes", reply)
	}
	for _, p := range parts {
		in.XORKeyStream(p, p)
	}
	if want := "app" + string(m.nonce) + string(plusOne(c)); string(parts[0]) != want {
		t.Fatalf("answer %x, want %x", parts[0], want)
	}
	sessionKey, err := m.deriveKey("secret", parts[1])
	if err != nil {
		t.Fatal(err)
	}
	client := &ctrChannel{in: mustCTR(sessionKey, parts[2]), out: mustCTR(sessionKey, parts[3])}
	talk(t, client, h.Session().Channel)
	talk(t, h.Session().Channel, client)

	t.Run("refuses costly iterations", func(t *testing.T) {
		m.iterations = 1 << 30
		if _, err := NewHandshake(h.cfg).Receive(m.encode()); err == nil {
			t.Fatal("Receive accepted the challenge, want an error")
		}
	})
	t.Run("refuses a wrong secret", func(t *testing.T) {
		m.appID, m.iterations = "other", 1024
		if _, err := NewHandshake(h.cfg).Receive(m.encode()); err != errUnauthenticated {
			t.Fatalf("Receive for another application = %v, want errUnauthenticated", err)
		}
	})
	t.Run("can be switched off", func(t *testing.T) {
		if _, err := NewHandshake(&Config{Secrets: secrets, Crypto: true}).Receive(m.encode()); err != errUnknownChallenge {
			t.Fatalf("Receive with the legacy handshake off = %v, want errUnknown", err)
		}
	})
}

func TestPlusOneMatchesJava(t *testing.T) {
	for in, want := range map[string]string{
		"00": "01", "01": "02", "7f": "0080", "ff": "00", "fe": "ff", "80": "81", "00ff": "0100", "0000ff": "0100",
		"7fffffffffffffffffffffffffffffff": "0080000000000000000000000000000000", "ff7f": "80", "ff7e": "ff7f", "8000": "8001",
	} {
		if got := hex.EncodeToString(plusOne(unhex(t, in))); got != want {
			t.Errorf("%s + 1 = %s, want %s", in, got, want)
		}
	}
}

func TestTamperingIsNoticed(t *testing.T) {
	sasl := func(server bool) Channel {
		return newSASLChannel(digest{secret: "s", nonce: "n", cnonce: "c", qop: qopConf}.a1(), server, 0)
	}
	gcm := func(bool) Channel { return &gcmChannel{key: make([]byte, 32)} }
	for name, make := range map[string]func(bool) Channel{"sasl": sasl, "gcm": gcm} {
		t.Run(name, func(t *testing.T) {
			clean := bytes.Clone(make(false).Seal([]byte("a message of some length")))
			for i := range clean {
				bad := bytes.Clone(clean)
				bad[i] ^= 1
				got, err := io.ReadAll(make(true).Reader(bytes.NewReader(bad)))
				if err == nil {
					t.Fatalf("reading with byte %v flipped: got no error, want one", i)
				}
				if len(got) > 0 {
					t.Fatalf("reading with byte %v flipped: got %q, want nothing", i, got)
				}
			}
			got, err := io.ReadAll(make(true).Reader(bytes.NewReader(clean[:len(clean)-1])))
			if err == nil {
				t.Fatal("reading a message that is cut short: got no error, want one")
			}
			if len(got) > 0 {
				t.Fatalf("reading a message that is cut short: got %q, want nothing", got)
			}
		})
	}
}

func FuzzHandshake(f *testing.F) {
	f.Add(encodeSASL("app", nil), encodeSASL("app", []byte(`charset=utf-8,username="x\"y",nc=00000001`)))
	f.Add(sealAuthMessage("app", "secret", nil, mustKey()).encode(), []byte{tagLegacy})
	f.Add(legacyChallenge{appID: "app", kdf: legacyKDF, iterations: 1, cipher: AESCTR, keyBits: 128, nonce: []byte{1}, challenge: []byte("123456")}.encode(), []byte{})
	f.Fuzz(func(t *testing.T, first, second []byte) {
		h := NewHandshake(&Config{Secrets: secrets, Crypto: true, SASLFallback: true, Legacy: true})
		if len(first) > 0 && first[0] == tagLegacy {
			if m, ok := parseLegacyChallenge(first); ok && m.iterations > 100 {
				return // slow by design
			}
		}
		for _, p := range [][]byte{first, second} {
			_, err := h.Receive(p)
			var e *Error
			if err != nil && !errors.As(err, &e) {
				t.Fatalf("untyped error %v", err)
			}
		}
	})
}

func mustKey() *ecdh.PublicKey {
	k, err := ecdh.X25519().NewPrivateKey(bytes.Repeat([]byte{7}, 32))
	if err != nil {
		panic(err)
	}
	return k.PublicKey()
}

func FuzzChannelReaders(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 30}, true)
	f.Add((&gcmChannel{key: make([]byte, 16)}).Seal([]byte("x")), false)
	f.Fuzz(func(t *testing.T, p []byte, sasl bool) {
		var c Channel = &gcmChannel{key: make([]byte, 16)}
		if sasl {
			c = newSASLChannel([16]byte{}, true, 0)
		}
		io.Copy(io.Discard, c.Reader(bytes.NewReader(p)))
	})
}

// encode is the inverse of parseLegacyChallenge.
func (m legacyChallenge) encode() []byte {
	p := appendField(appendField([]byte{tagLegacy}, []byte(m.appID)), []byte(m.kdf))
	p = binary.BigEndian.AppendUint32(p, uint32(m.iterations))
	p = binary.BigEndian.AppendUint32(appendField(p, []byte(m.cipher)), uint32(m.keyBits))
	return appendField(appendField(p, m.nonce), m.challenge)
}

func TestConfigsThatCannotWorkAreRefused(t *testing.T) {
	assert.ErrorContains(t, new(Config).Validate(), "needs secrets")
	assert.ErrorContains(t, (&Config{Secrets: secrets, EngineVersion: -1}).Validate(), "authEngineVersion")
	for size, valid := range map[int]bool{-1: false, maxSASLBlock: true, maxSASLBlock + 1: false} {
		assert.Equal(t, fmt.Sprint("valid with blocks of ", size), (&Config{Secrets: secrets, MaxEncryptedBlock: size}).Validate() == nil, valid)
	}
}

func TestASASLResponseMustMatchItsChallenge(t *testing.T) {
	for _, c := range []struct{ appID, old, replacement, want string }{
		{"other", "", "", "Authentication failed"},
		{"app", `,nonce="`, `,nonce="x`, "Authentication failed"},
		{"app", "qop=auth-conf", "qop=auth-int", `protection "auth-int" was not offered`},
		{"app", `"3des"`, `"rc4"`, `cipher "rc4" was not offered`},
		{"app", "charset=utf-8", "qop=auth", "qop given twice"},
		{"app", `"3des"`, `"3des\`, "unfinished quote"},
		{"app", `"3des"`, `"3des",x`, "no value"},
	} {
		h := NewHandshake(&Config{Secrets: secrets})
		_, err := Client{AppID: "app", Secret: "secret", Encrypt: true}.Run(func(p []byte) ([]byte, error) {
			if _, payload, _ := parseSASL(p); len(payload) > 0 {
				p = encodeSASL(c.appID, bytes.Replace(payload, []byte(c.old), []byte(c.replacement), 1))
			}
			return h.Receive(p)
		})
		assert.ErrorContains(t, err, c.want)
		assert.Equal(t, "the session", h.Session(), nil)
	}
}

func TestAClientMayStartSASLAgain(t *testing.T) {
	h := NewHandshake(&Config{Secrets: secrets})
	assert.Must(h.Receive(encodeSASL("other", nil)))
	_, err := Client{AppID: "app", Secret: "secret"}.Run(h.Receive)
	assert.NoError(t, err)
}

func TestAClientRefusesAServerThatDoesNotProveTheSecret(t *testing.T) {
	for name, c := range map[string]struct {
		engine bool
		change func([]byte) []byte
	}{
		"another proof":  {false, func(p []byte) []byte { return bytes.Replace(p, []byte("rspauth="), []byte("rspauth=0"), 1) }},
		"no response":    {true, func([]byte) []byte { return nil }},
		"another tag":    {true, func(p []byte) []byte { return append([]byte{tagSASL}, p[1:]...) }},
		"trailing bytes": {true, func(p []byte) []byte { return append(p, 0) }},
	} {
		h := NewHandshake(&Config{Secrets: secrets, Crypto: c.engine})
		_, err := Client{AppID: "app", Secret: "secret", Engine: c.engine}.Run(func(p []byte) ([]byte, error) {
			return c.change(assert.Must(h.Receive(p))), nil
		})
		assert.Equal(t, name+" is refused", err != nil, true)
	}
}

func TestMalformedChallengesAreRefused(t *testing.T) {
	legacy := func(change func(*legacyChallenge)) []byte {
		m := legacyChallenge{appID: "app", kdf: legacyKDF, iterations: 1, cipher: AESCTR, keyBits: 128, nonce: []byte{1}}
		change(&m)
		if key, err := m.deriveKey(map[string]string{"app": "secret"}[m.appID], m.nonce); err == nil && m.challenge == nil {
			_, out := m.streams(key)
			m.challenge = []byte(m.appID + string(m.nonce) + "challenge")
			out.XORKeyStream(m.challenge, m.challenge)
		}
		return m.encode()
	}
	engine := sealAuthMessage("app", "secret", nil, mustKey()).encode()
	for name, c := range map[string]struct {
		body []byte
		want error
	}{
		"192 bits":               {legacy(func(m *legacyChallenge) { m.keyBits = 192 }), nil},
		"256 bits":               {legacy(func(m *legacyChallenge) { m.keyBits = 256 }), nil},
		"no bits":                {legacy(func(m *legacyChallenge) { m.keyBits = 0 }), errUnknownChallenge},
		"another KDF":            {legacy(func(m *legacyChallenge) { m.kdf = "MD5" }), errUnknownChallenge},
		"another cipher":         {legacy(func(m *legacyChallenge) { m.cipher = AESGCM }), errUnknownChallenge},
		"no nonce":               {legacy(func(m *legacyChallenge) { m.nonce = nil }), errUnknownChallenge},
		"no iterations":          {legacy(func(m *legacyChallenge) { m.iterations = 0 }), errUnknownChallenge},
		"a short challenge":      {legacy(func(m *legacyChallenge) { m.challenge = []byte{1} }), errUnauthenticated},
		"an unknown application": {legacy(func(m *legacyChallenge) { m.appID = "unknown" }), errUnauthenticated},
		"trailing bytes":         {append(legacy(func(*legacyChallenge) {}), 0), errUnknownChallenge},
		"cut short":              {engine[:len(engine)-1], errUnknownChallenge},
		"a negative length":      {[]byte{tagChallenge, 255, 255, 255, 255}, errUnknownChallenge},
		"too long":               {encodeSASL("app", make([]byte, maxMessage)), errUnknownChallenge},
		"SASL that is cut short": {[]byte{tagSASL, 0}, errNotSASL},
	} {
		_, err := NewHandshake(&Config{Secrets: secrets, Crypto: true, SASLFallback: true, Legacy: true}).Receive(c.body)
		assert.ErrorIs(t, name, err, c.want)
	}
	_, err := NewHandshake(&Config{Secrets: secrets, Legacy: true}).Receive(legacy(func(*legacyChallenge) {}))
	assert.ErrorIs(t, "without encryption", err, errNotSASL)
}
