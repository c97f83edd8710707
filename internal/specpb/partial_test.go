package specpb

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// texts are used as keys, values and arguments. One is an encoded property.
var texts = []string{"", "a", "ab", "é", "\x32\x06\x0a\x01a\x12\x01x", strings.Repeat("a", 200)}

func encode(t *testing.T, s *Spec) []byte {
	t.Helper()
	data, err := proto.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// randomSpec returns a spec with every field, including one of a later release.
func randomSpec(r *rand.Rand) *Spec {
	text := func() string { return texts[r.IntN(len(texts))] }
	pairs := func() (out []*KeyValue) {
		for range r.IntN(6) {
			out = append(out, &KeyValue{Key: text(), Value: text()})
		}
		return out
	}
	s := testutil.Filled[Spec]()
	s.Name, s.Args, s.Command, s.Environment, s.Properties = text(), []string{text(), text()}, text(), pairs(), pairs()
	s.ProtoReflect().SetUnknown(protowire.AppendFixed32(protowire.AppendTag(nil, 999, protowire.Fixed32Type), r.Uint32()))
	return s
}

// Specs are read whole, and cut short.
func TestReadersAgreeWithTheDecoder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		data, key := encode(t, randomSpec(r)), texts[r.IntN(len(texts))]
		if r.IntN(3) == 0 {
			data = data[:r.IntN(len(data))]
		}
		var s Spec
		if proto.Unmarshal(data, &s) != nil {
			if _, ok := Property(data, "missing"); ok {
				t.Fatalf("Property: got %q accepted, want it refused, as the decoder does", data)
			}
			if got := AppendSettings([]byte("x"), data, key); got != nil {
				t.Fatalf("AppendSettings of %q, which the decoder refuses: got %q, want nil", data, got)
			}
			continue
		}
		hasKey := func(p *KeyValue) bool { return p.Key == key }
		want := ""
		if i := slices.IndexFunc(s.Properties, hasKey); i >= 0 {
			want = s.Properties[i].Value
		}
		if got, ok := Property(data, key); !ok || string(got) != want {
			t.Fatalf("property %q of %v: got %q, %v, want %q", key, &s, got, ok, want)
		}
		s.Name, s.AppResource, s.MainClass, s.Args, s.Environment = "", "", "", nil, nil
		s.Properties = slices.DeleteFunc(s.Properties, hasKey)
		if got, want := AppendSettings([]byte("x"), data, key), append([]byte("x"), encode(t, &s)...); !bytes.Equal(got, want) {
			t.Fatalf("settings of %q without %q: got %q, want %q", data, key, got, want)
		}
	}
}

func TestReadersDoNotAllocate(t *testing.T) {
	long := texts[len(texts)-1]
	data := encode(t, &Spec{Properties: slices.Repeat([]*KeyValue{{Key: long, Value: long}}, 100)})
	to := make([]byte, 0, len(data))
	if n := testing.AllocsPerRun(5, func() { Property(data, "a"); AppendSettings(to, data, "a") }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
