package admin

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

func TestMigrateTakesItsCredentialsToTheLeadingMaster(t *testing.T) {
	const secret = "hunter2/@:%"
	list := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"frameworks":[{"id":"f"}]}`) }
	open := httptest.NewServer(http.HandlerFunc(list))
	defer open.Close()
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch principal, got, _ := r.BasicAuth(); {
		case got != secret:
			w.WriteHeader(http.StatusUnauthorized)
		case principal != "spark":
			w.WriteHeader(http.StatusForbidden)
		default:
			list(w, r)
		}
	}))
	defer leader.Close()
	otherHost := strings.Replace(leader.URL, "http://127.0.0.1", "//localhost", 1)
	standby := httptest.NewServer(http.RedirectHandler(otherHost+"/master/frameworks", http.StatusTemporaryRedirect))
	defer standby.Close()
	host, file := standby.Listener.Addr().String(), filepath.Join(t.TempDir(), "properties")
	if err := os.WriteFile(file, []byte("spark.mesos.principal spark\nspark.mesos.secret "+secret), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ master, file, conf, env, want string }{
		"URL":             {master: "http://spark:" + secret + "@" + host},
		"encoded":         {master: "mesos://spark:hunter2%2F%40%3A%25@" + host},
		"file":            {master: host, file: file},
		"conf":            {master: host, conf: "spark.mesos.principal=spark", env: "SPARK_MESOS_SECRET=" + secret},
		"URL and secret":  {master: "spark@" + host, env: "SPARK_MESOS_SECRET=" + secret},
		"none":            {master: host, want: "Set SPARK_MESOS_PRINCIPAL"},
		"wrong secret":    {master: "spark:hunter2@" + host, want: `401 Unauthorized for the principal "spark"`},
		"wrong principal": {master: "other@" + host, file: file, want: `403 Forbidden for the principal "other"`},
		"wrong URL":       {master: "http://spark:hunter2@" + host + "/path", want: "has a path"},
		"missing file":    {master: open.URL, file: file + "x", want: "does not exist"},
		"no master":       {file: file, want: "--mesos, which is missing"},
		"broken, unused":  {master: open.URL, env: "SPARK_MESOS_SECRET_FILE=" + file + "x"},
		"broken, needed":  {master: host, env: "SPARK_MESOS_SECRET_FILE=" + file + "x", want: "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			if key, value, ok := strings.Cut(c.env, "="); ok {
				t.Setenv(key, value)
			}
			f := migrateMesosFlags{c.master, cli.PropertyFlags{File: c.file, Conf: strings.Fields(c.conf)}}
			ask, err := f.frameworkLookup()
			if err == nil {
				_, err = ask(t.Context(), "f")
			}
			if got := fmt.Sprint(err); (err == nil) != (c.want == "") || !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
				t.Errorf("got the error %v, want %q and no secret", err, c.want)
			}
		})
	}
	const zk = "mesos://zk://user:password@host/mesos"
	if address, properties := cutCredentials(zk); address != zk || properties != nil {
		t.Errorf("got %s and %v, want ZooKeeper's password to stay in its URL", address, properties)
	}
}

func TestMigrateWarnsAboutAMistypedMasterPath(t *testing.T) {
	f := migrateMesosFlags{master: "zk://a,b/mesos"}
	for configured, want := range map[string]int{"zk://a:2181/mesoss": 1, "zk://u:***@b:2181/mesos": 0, "m:5050": 0, "": 0} {
		if got := f.masterCaveats(configured); len(got) != want {
			t.Errorf("%q: got %v, want %d warnings", configured, got, want)
		}
	}
}

func TestMigrateSpeaksMesosDefaultCiphers(t *testing.T) {
	master := httptest.NewUnstartedServer(http.NotFoundHandler())
	master.TLS = &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_128_CBC_SHA}}
	master.StartTLS()
	defer master.Close()
	t.Setenv("LIBPROCESS_SSL_ENABLED", "1")
	t.Setenv("LIBPROCESS_SSL_VERIFY_CERT", "0")
	c, _, err := newMesosHTTPClient()
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseIdleConnections()
	response, err := c.Get(master.URL)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
}
