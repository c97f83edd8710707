package mesosutil

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestParseMasterAcceptsHostsAndZooKeeperURLs(t *testing.T) {
	for in, want := range map[string]Master{
		"host":                         {Hosts: []string{"host:5050"}},
		" host:1 ":                     {Hosts: []string{"host:1"}},
		"mesos://host:5051":            {Hosts: []string{"host:5051"}},
		"mesos://a:1, b:2,c,a:1":       {Hosts: []string{"a:1", "b:2", "c:5050"}},
		"http://host:5050/":            {Scheme: "http", Hosts: []string{"host:5050"}},
		"mesos://https://host":         {Scheme: "https", Hosts: []string{"host:5050"}},
		"[::1]:5050":                   {Hosts: []string{"[::1]:5050"}},
		"[fe80::1%eth0]":               {Hosts: []string{"[fe80::1%eth0]:5050"}},
		"zk://host/mesos":              {ZooKeeper: true, Hosts: []string{"host:2181"}, Path: "/mesos"},
		"mesos://zk://a:1,b:2/mesos/x": {ZooKeeper: true, Hosts: []string{"a:1", "b:2"}, Path: "/mesos/x"},
		"zk://u:p@ss:w/rd@a:1/m/":      {ZooKeeper: true, Hosts: []string{"a:1"}, Path: "/m", auth: "u:p@ss:w/rd"},
	} {
		got, err := ParseMaster(in)
		if err != nil {
			t.Errorf("ParseMaster(%q) failed: %v", in, err)
		} else if diff := cmp.Diff(want, got, cmp.AllowUnexported(Master{})); diff != "" {
			t.Errorf("ParseMaster(%q) (-want +got):\n%s", in, diff)
		}
	}
}

func TestParseMasterRefusesMalformedURLs(t *testing.T) {
	var many []string
	for i := range 65 {
		many = append(many, fmt.Sprintf("h%d", i))
	}
	for in, mention := range map[string]string{
		"":                              "no host",
		"mesos://":                      "no host",
		"a,,b":                          "no valid host name",
		"a:0":                           "1 to 65535",
		"a:65536":                       "1 to 65535",
		"a:http":                        "1 to 65535",
		"a:":                            "1 to 65535",
		":5050":                         "no valid host name",
		"::1":                           "brackets",
		"fe80::1:5050":                  "brackets",
		"a b:5050":                      "no valid host name",
		"host:5050/path":                "path",
		"http://user:pw@host":           "spark.mesos.principal",
		"ftp://host":                    "ftp",
		"mesos://mesos://host":          "mesos",
		"zk://host":                     "path",
		"zk://host/":                    "path",
		"zk://host//x":                  "empty part",
		"zk:///mesos":                   "no host",
		"zk://a:0/mesos":                "1 to 65535",
		"zk://a:1,b:x/mesos":            `"b:x"`,
		"zk://user@host/mesos":          "password",
		strings.Join(many, ","):         "64",
		strings.Repeat("a,", 3000) + "": "4096",
	} {
		if _, err := ParseMaster(in); !errors.Is(err, ErrMasterURL) || !strings.Contains(err.Error(), mention) {
			t.Errorf("%.40q: %v, want mention of %q", in, err, mention)
		}
	}
}

func TestMasterHidesItsPassword(t *testing.T) {
	m, err := ParseMaster("zk://user:hidden@a,b/mesos")
	if err != nil {
		t.Fatal(err)
	}
	if user, password := m.Auth(); user != "user" || password != "hidden" {
		t.Fatalf("Auth = %q, %q, want user, hidden", user, password)
	}
	if got, want := m.String(), "zk://user:***@a:2181,b:2181/mesos"; got != want {
		t.Fatalf("%q, want %q", got, want)
	}
	for _, text := range []string{fmt.Sprintf("%v %+v %#v %s", m, m, m, m), m.LogValue().String()} {
		if strings.Contains(text, "hidden") {
			t.Fatalf("password in %q", text)
		}
	}
}

func FuzzParseMaster(f *testing.F) {
	for _, seed := range []string{"host", "mesos://zk://u:p@a:1,b/m", "https://[::1]:5050,b", "a,,b", "zk://@/"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, in string) {
		m, err := ParseMaster(in)
		if err != nil {
			if !errors.Is(err, ErrMasterURL) {
				t.Fatalf("untyped error %v", err)
			}
			return
		}
		if len(m.Hosts) == 0 || m.ZooKeeper != (m.Path != "") {
			t.Fatalf("ParseMaster(%q) = %+v, want hosts, and a path if and only if it is ZooKeeper", in, m)
		}
		if m.auth != "" {
			return // printed without its password
		}
		again, err := ParseMaster(m.String())
		if err != nil {
			t.Fatalf("%q prints as %q: reading that: got the error %v, want none", in, m, err)
		}
		if diff := cmp.Diff(m, again, cmpopts.EquateEmpty(), cmp.AllowUnexported(Master{})); diff != "" {
			t.Fatalf("%q prints as %q, which reads as another master (-want +got):\n%s", in, m, diff)
		}
	})
}

func TestAMasterWithAStrangeHostOrWithoutAUserIsRefused(t *testing.T) {
	for _, master := range []string{"zk://:secret@h/mesos", "hö:5050", "a|b:5050", "a{b:5050"} {
		_, err := ParseMaster(master)
		assert.ErrorIs(t, master, err, ErrMasterURL)
	}
}

func TestTheErrorForAMalformedMasterHidesThePassword(t *testing.T) {
	for _, master := range []string{
		"user:hidden@h:2181/mesos", "zk:/user:hidden@h/mesos", "http://user:hidden@h/path", "user:hidden?@h", "user:hidden://x@h/mesos",
		"zk://user:hidden/mesos", "zk://user:hidden:x/mesos", "zk://user:x//hidden/mesos", "zk://user:hidden,h/mesos",
	} {
		_, err := ParseMaster(master)
		assert.ErrorIs(t, master, err, ErrMasterURL)
		assert.NotContains(t, err, "hidden")
	}
}
