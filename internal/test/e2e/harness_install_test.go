package e2e_test

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
)

// sparkPort is that of docs/installation.md.
const sparkPort = "6066"

var subnets atomic.Int32

// loopbackSubnet returns the first three parts of addresses that no parallel test uses, with a final dot.
func loopbackSubnet() string { return fmt.Sprintf("127.%d.%d.", 1+os.Getpid()%250, subnets.Add(1)%250) }

// byTheDocuments installs nodes as docs/installation.md describes: TLS between the nodes and for
// clients, tokens, and a port for spark-submit, which may be in the network trusted. As
// docs/applications.md describes, drivers get their executors from the nodes. Unless opts places
// the nodes, it needs Linux, where all of 127.0.0.0/8 is loopback.
func byTheDocuments(t *testing.T, opts devcluster.Options, trusted string) devcluster.Options {
	t.Helper()
	return byTheManual(t, "../../../docs", binary(t), opts, trusted)
}

// byTheManual is byTheDocuments with the manual in the folder docs, and the program that it describes.
func byTheManual(t *testing.T, docs, program string, opts devcluster.Options, trusted string) devcluster.Options {
	t.Helper()
	var pairs []string
	place := opts.Place
	if place == nil { // each host needs its own address, because all have the same port for spark-submit
		subnet := loopbackSubnet()
		place = func(k int) (string, []string) { return fmt.Sprint(subnet, k+1), nil }
	}
	for k := range 3 + opts.SpareNodes {
		host, _ := place(k)
		pairs = append(pairs, fmt.Sprintf("n%d=%s", k+1, host))
	}
	create := block(t, docs+"/installation.md", "ha-dispatcher tls create ")
	create, _, _ = strings.Cut(create, "\nscp ")
	cmd := exec.Command("bash", "-euc", strings.Replace(create, "n1=h1 n2=h2 n3=h3", strings.Join(pairs, " "), 1))
	cmd.Dir = opts.DataDir
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the installation commands failed: %v\n%s", err, out)
	}
	// The agents have no user for jobs, so this takes the manual's other choice.
	conf := strings.Replace(block(t, docs+"/installation.md", "node-id = n1\n"), "conf = spark.mesos.dispatcher.taskUser=spark\n", "", 1) +
		"conf = spark.mesos.dispatcher.runJobsAsNodeUser=true\n" +
		"conf = spark.mesos.dispatcher.driverMaster=spark+mesos://\n" +
		block(t, docs+"/applications.md", "conf = spark.mesos.dispatcher.driverDefault.")
	for _, pair := range opts.Conf {
		conf += "conf = " + pair + "\n"
	}
	opts.Conf = nil
	certs := filepath.Join(opts.DataDir, "certs")
	for k := range pairs {
		etc := filepath.Join(certs, fmt.Sprint("n", k+1))
		text := strings.NewReplacer("/etc/ha-dispatcher", etc, "/opt/ha-dispatcher", certs, "10.20.0.0/16", trusted).Replace(conf)
		text = strings.Replace(text, etc+"/tokens", certs+"/tokens", 1)
		if err := os.WriteFile(filepath.Join(etc, "ha-dispatcher.conf"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	opts.CA, opts.TokenFile = filepath.Join(certs, "ca.pem"), filepath.Join(certs, "tokens")
	opts.NodeArgs = append([]string{"--config", "ha-dispatcher.conf"}, opts.NodeArgs...)
	opts.Place = func(k int) (string, []string) {
		host, before := place(k)
		return host, append(before, "env", "-C", filepath.Join(certs, fmt.Sprint("n", k+1)))
	}
	return opts
}

// block returns the block of a page that begins with these words.
func block(t *testing.T, page, begin string) string {
	t.Helper()
	all := blocks(t, page)
	i := slices.IndexFunc(all, func(b string) bool { return strings.HasPrefix(b, begin) })
	if i < 0 {
		t.Fatalf("%s has no block that begins with %q", page, begin)
	}
	return all[i]
}

// blocks returns a page's blocks of commands and files.
func blocks(t *testing.T, page string) (list []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for i, part := range strings.Split(strings.ReplaceAll(string(text), "```go\n", "```\n"), "```\n") {
		if i%2 == 1 {
			list = append(list, part)
		}
	}
	return list
}

// forSpark returns where spark-submit submits to node i.
func (c *cluster) forSpark(i int) string {
	if c.ca == "" {
		return c.rest(i)
	}
	u, err := url.Parse(c.rest(i))
	if err != nil {
		panic(err)
	}
	return "http://" + net.JoinHostPort(u.Hostname(), sparkPort)
}
