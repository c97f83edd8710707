package dispatcher

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestSpecKeepsEveryField(t *testing.T) {
	testutil.KeepsEveryField(t, func(d *launch.Description) *launch.Description {
		data, err := EncodeSpec(d)
		if err == nil {
			d, err = DecodeSpec(data)
		}
		if err != nil {
			t.Fatal(err)
		}
		return d
	}, "IgnoreFiles") // it depends on the properties; see TestOnlyANewCommandFetchesItsFiles
	data, _ := EncodeSpec(testutil.Filled[launch.Description]())
	stored := new(specpb.Spec)
	if err := proto.Unmarshal(data, stored); err != nil {
		t.Fatal(err)
	}
	testutil.WritesEveryField(t, stored, "FetchCommandFiles")
}

// Protobuf does not promise that its encoding stays the same, so this guards upgrades of that module.
func TestRandomSpecsHaveTheirReleasedBytes(t *testing.T) {
	const released = "e75006843f5a84ec2d555a4b084f85120b48cf210953b157bd73901dbc763212" // from the EncodeSpec of 0.4.0
	all := sha256.New()
	random := rand.New(rand.NewPCG(1, 2))
	text := func() string { return strings.Repeat("x", random.IntN(2)*random.IntN(200)) }
	number := func() int64 { return random.Int64N(3) - 1 }
	for range 500 {
		want := &specpb.Spec{
			Name: text(), AppResource: text(), MainClass: text(), ClientSparkVersion: text(), Command: text(), Queue: text(), Constraints: text(),
			Cores: float64(number()) * float64(number()), MemoryMib: number(), OverheadMib: number(), Gpus: number(), Supervise: number() > 0,
		}
		for range random.IntN(3) {
			want.Args, want.Ports = append(want.Args, text()), append(want.Ports, uint64(number()))
			want.Environment = append(want.Environment, &specpb.KeyValue{Key: text(), Value: text()})
			want.Properties = append(want.Properties, &specpb.KeyValue{Key: text(), Value: text()})
		}
		data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(want)
		d, err := DecodeSpec(data)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := EncodeSpec(d); err != nil || string(got) != string(data) {
			t.Fatalf("%v: got %x, %v\nwant %x", want, got, err, data)
		}
		all.Write(data)
	}
	if got := fmt.Sprintf("%x", all.Sum(nil)); got != released {
		t.Errorf("the specifications have the hash %s, want %s", got, released)
	}
}

// A client may repeat a submission across an upgrade, so its fingerprint must never change.
func TestSpecHasItsReleasedBytes(t *testing.T) {
	data, err := EncodeSpec(&launch.Description{
		Name: "né", AppResource: "r", MainClass: "m", Args: []string{"a", ""},
		Environment: []launch.KV{{Key: "e"}, {}}, Properties: []launch.KV{{Key: "k", Value: "v"}, {Value: "w"}},
		ClientSparkVersion: "3", Command: "c", Cores: 0.5, MemoryMiB: 1024, OverheadMiB: -1, GPUs: 2,
		Ports: []uint64{0, 4040}, Supervise: true, Queue: "q", Constraints: "x:y",
	})
	const want = "0a036ec3a91201721a016d22016122002a030a01652a0032060a016b12017632031201773a0133420163" +
		"49000000000000e03f50800858ffffffffffffffffff0160026a0300c81f70017a0171820103783a79"
	if got := fmt.Sprintf("%x", data); err != nil || got != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
	if got := fingerprint("key", &fsmpb.SubmitDriver{Spec: data}); got != 0x4cc08a7ac1d7e397 {
		t.Errorf("the fingerprint is %#x", got)
	}
}

func TestEncodeSpecNamesTheFirstInvalidString(t *testing.T) {
	long := "\xff" + strings.Repeat("x", 50)
	for bad, d := range map[string]*launch.Description{
		"name\xff":  {Name: "name\xff", Queue: "\xff"},
		"arg\xff":   {Args: []string{"", "arg\xff", "\xff"}},
		"key\xff":   {Environment: []launch.KV{{Key: "key\xff", Value: "\xff"}}},
		"value\xff": {Properties: []launch.KV{{Key: "k", Value: "value\xff"}}},
		long[:40]:   {Ports: []uint64{1}, Constraints: long},
	} {
		want := fmt.Sprintf("the submission contains a string that is not valid UTF-8: %q", bad)
		if _, err := EncodeSpec(d); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestRedactingWithAnEncodedSubmissionHidesWhatTheDecodedOneWould(t *testing.T) {
	words := rapid.SampledFrom([]string{
		"hunter22", "--password", "--token=opensesame", "opensesame", "http://ann:a%2Fb-c-d@host/x", "a/b-c-d", "team:etl", `with\,comma`,
		"with,comma", `-Dsecret=hun"ter"33`, "hunter33", "short",
	})
	keys := rapid.SampledFrom([]string{"spark.password", "API_TOKEN", "spark.driver.extraJavaOptions", "spark.mesos.driver.labels"})
	pairs := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) launch.KV {
		return launch.KV{Key: keys.Draw(t, "key"), Value: words.Draw(t, "value")}
	}), 0, 2)
	redacted := 0
	rapid.Check(t, func(t *rapid.T) {
		d := &launch.Description{
			AppResource: words.Draw(t, "resource"), Args: rapid.SliceOfN(words, 0, 3).Draw(t, "args"),
			Command:     strings.Join(rapid.SliceOfN(words, 0, 2).Draw(t, "command"), " "),
			Environment: pairs.Draw(t, "environment"), Properties: pairs.Draw(t, "properties"),
		}
		spec, err := EncodeSpec(d)
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range rapid.SliceOfN(words, 10, 10).Draw(t, "texts") {
			want := d.WithoutSecrets(redact.DefaultPattern, text)
			if got := SpecRedactor(redact.DefaultPattern)(spec, text); got != want {
				t.Fatalf("%q is shown as %q, want %q", text, got, want)
			}
			if want != text {
				redacted++
			}
		}
	})
	if redacted == 0 {
		t.Error("no text had a secret")
	}
}

func TestAQuotedArgumentDoesNotMaskALaterSecret(t *testing.T) {
	spec, err := EncodeSpec(&launch.Description{
		Args: []string{"--prompt", "Enter 'db' password:"}, Properties: []launch.KV{{Key: "spark.db.password", Value: "hunter22"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := SpecRedactor(redact.DefaultPattern)(spec, "db:hunter22"); strings.Contains(got, "hunter22") {
		t.Errorf("the label is shown as %q, want it without the password", got)
	}
}

func TestATextThatRepeatsNothingCostsNoDecoding(t *testing.T) {
	spec, err := EncodeSpec(&launch.Description{Args: []string{"10"}, Properties: []launch.KV{{Key: "spark.password", Value: "hunter22"}}})
	if err != nil {
		t.Fatal(err)
	}
	hide := SpecRedactor(redact.DefaultPattern)
	if n := testing.AllocsPerRun(100, func() { hide(spec, "no agent has enough memory") }); n > 0 {
		t.Errorf("it allocates %v times, want never", n)
	}
}

func TestASecretIsHiddenHoweverItIsEscapedOrQuoted(t *testing.T) {
	for _, c := range []struct{ key, value, shown string }{
		{"spark.db.password", "xy:zz,y1", `xy\:zz\,y1`},
		{"spark.db.password", "abc,user=x9z", "abc,user=x9z"},
		{"spark.db.password", "&Xy=9zQ1", "&Xy=9zQ1"},
		{"spark.db.password", "no,user=x9z", "no,user=x9z"},
		{"spark.driver.extraJavaOptions", "-Xss1m -Ddb.password=abc,user=x9z", "abc,user=x9z"},
		{"spark.executor.extraJavaOptions", "-Xss1m -Ddb.password=abc,user=x9z", "abc,user=x9z"},
		{"spark.db.password", "a;b=c&d=e,f:g", "a;b=c&d=e,f:g"},
		{"spark.driver.extraJavaOptions", `-Dsecret=h"u"n"t"e"r"2`, "hunter2"},
		{"spark.driver.extraJavaOptions", `-Dsecret=h'u'n't'e'r'2`, "hunter2"},
	} {
		spec, err := EncodeSpec(&launch.Description{Properties: []launch.KV{{Key: c.key, Value: c.value}}})
		assert.NoError(t, err)
		assert.Equal(t, c.value, SpecRedactor(redact.DefaultPattern)(spec, "got "+c.shown), "got "+redact.Mask)
	}
}

func TestADamagedSpecLeavesATextAsItIs(t *testing.T) {
	const text = `cannot open C:\data`
	assert.Equal(t, "the text", SpecRedactor(redact.DefaultPattern)([]byte{0xff}, text), text)
}

func TestACopyOfAURLLosesOnlyItsPassword(t *testing.T) {
	const url = "https://u:pw12345678@idp/token"
	spec, err := EncodeSpec(&launch.Description{Properties: []launch.KV{{Key: "spark.oauth.token.url", Value: url}}})
	assert.NoError(t, err)
	assert.Equal(t, "the copy", SpecRedactor(redact.DefaultPattern)(spec, url), "https://"+redact.Mask+"@idp/token")
}
