package launch

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func TestTheNameIsRedactedAsIfAllPartsWereSearched(t *testing.T) {
	places := []func(d *Description, secret string){
		func(d *Description, s string) { d.Args = append(d.Args, "--password", s) },
		func(d *Description, s string) { d.AppResource = "https://me:" + s + "@host/app.jar" },
		func(d *Description, s string) { d.Command = "mysql -p'" + s[:3] + "'" + s[3:] },
		func(d *Description, s string) { d.Environment = append(d.Environment, KV{"DB_PASS", s}) },
		func(d *Description, s string) { d.Properties = append(d.Properties, KV{"spark.db.token", s}) },
		func(d *Description, s string) {
			d.Properties = append(d.Properties, KV{"spark.db", fmt.Sprintf("https://me:%s%%%X%s@host", s[:3], s[3], s[4:])})
		},
		func(d *Description, s string) {
			d.Properties = append(d.Properties, KV{sparkconf.DriverJavaOptions.Name, `-Dsecret=` + s[:3] + `"` + s[3:] + `"`})
		},
	}
	dice, redacted := rand.New(rand.NewPCG(1, 2)), 0
	for range 500 {
		d := &Description{Name: "nightly", Args: []string{"--date", "today"}, Properties: []KV{{"spark.cores.max", "4"}}}
		for _, i := range dice.Perm(len(places))[:3] {
			secret := fmt.Sprintf("h%05x", dice.IntN(1<<20))
			if places[i](d, secret); dice.IntN(3) == 0 {
				d.Name += "-" + secret
			}
		}
		want := redact.Text(redact.DefaultPattern, d.Name, d.repeatedSecrets(redact.DefaultPattern)...)
		if got := d.DisplayName(redact.DefaultPattern); got != want {
			t.Fatalf("got %q, want %q for %+v", got, want, d)
		}
		if strings.Contains(want, redact.Mask) {
			redacted++
		}
	}
	if redacted < 250 {
		t.Errorf("only %d names have a secret", redacted)
	}
}

func TestPartsThatTheNameDoesNotRepeatAreNotSearched(t *testing.T) {
	d := &Description{Name: "customer-orders", Args: []string{"--sql", "SELECT 1"}}
	for i := range 100 {
		d.Properties = append(d.Properties, KV{fmt.Sprint("spark.hadoop.option", i), "value"})
	}
	if parts := d.repeatedIn(d.Name); parts.Args != nil || len(parts.Properties) > 5 {
		t.Errorf("repeatedInName = %+v, want no arguments and at most 5 properties", parts)
	}
}
