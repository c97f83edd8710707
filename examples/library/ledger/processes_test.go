package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// deployment runs the ledger as processes, with TLS and encryption.
type deployment struct {
	t       *testing.T
	dir     string
	program string // the release that starts next, and whose command line is used
	nodes   map[string]*process
	client  *http.Client
	webhook *receiver
}

const clientToken = "fedcba9876543210"

type process struct {
	cmd        *exec.Cmd
	raft, http string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// build compiles the program, with each old text in main.go replaced by the new one that follows it.
func build(t *testing.T, replacements ...string) string {
	t.Helper()
	source, err := os.ReadFile("main.go")
	must(t, err)
	here, err := os.Getwd()
	must(t, err)
	dir := t.TempDir()
	changed, overlay := filepath.Join(dir, "main.go"), filepath.Join(dir, "overlay.json")
	must(t, os.WriteFile(changed, []byte(strings.NewReplacer(replacements...).Replace(string(source))), 0o600))
	must(t, os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, filepath.Join(here, "main.go"), changed), 0o600))
	program := filepath.Join(dir, "ledger")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-overlay", overlay, "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return program
}

func deploy(t *testing.T, program string, ids ...string) *deployment {
	d := &deployment{t: t, dir: t.TempDir(), program: program, nodes: map[string]*process{}, webhook: newReceiver(t)}
	must(t, os.WriteFile(filepath.Join(d.dir, "tokens"), []byte("admin:0123456789abcdef\n"), 0o600))
	must(t, os.WriteFile(filepath.Join(d.dir, "clients"), []byte("shop:"+clientToken+"\n"), 0o600))
	must(t, os.WriteFile(filepath.Join(d.dir, "keys"), []byte(strings.Repeat("A", 43)+"=\n"), 0o600))
	for _, id := range ids {
		d.run(0, "certs", id+"=127.0.0.1")
		d.nodes[id] = &process{raft: reserveAddress(t), http: reserveAddress(t)}
	}
	ca, err := os.ReadFile(filepath.Join(d.dir, "certs", "ca.pem"))
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	d.client = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	return d
}

// reserveAddress returns an address that no other test gets. The socket is bound, but never listens.
func reserveAddress(t *testing.T) string {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	must(t, err)
	syscall.CloseOnExec(fd)
	must(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	must(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound, err := syscall.Getsockname(fd)
	must(t, err)
	if runtime.GOOS == "linux" {
		t.Cleanup(func() { syscall.Close(fd) })
	} else {
		syscall.Close(fd) // elsewhere, it would keep the node from listening
	}
	return net.JoinHostPort("127.0.0.1", fmt.Sprint(bound.(*syscall.SockaddrInet4).Port))
}

func (d *deployment) start(id string, flags ...string) {
	p, certs := d.nodes[id], filepath.Join("certs", id)
	cmd := exec.Command(d.program, append(flags,
		"-node-id", id, "-data-dir", id, "-raft-addr", p.raft, "-http-addr", p.http, "-token-file", "tokens", "-encryption-key-file", "keys",
		"-tls-cert", certs+"/node.pem", "-tls-key", certs+"/node.key", "-tls-ca", certs+"/ca.pem", "-webhook", d.webhook.URL,
		"-client-token-file", "clients")...)
	var log bytes.Buffer
	cmd.Dir, cmd.Stderr = d.dir, &log
	must(d.t, cmd.Start())
	p.cmd = cmd
	d.t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if d.t.Failed() {
			d.t.Logf("the log of %s:\n%s", id, &log)
		}
	})
}

func (d *deployment) stop(id string, signal syscall.Signal) error {
	cmd := d.nodes[id].cmd
	d.nodes[id].cmd = nil
	must(d.t, cmd.Process.Signal(signal))
	return cmd.Wait()
}

// servers returns the URLs of these nodes, for -server or -join.
func (d *deployment) servers(ids ...string) string {
	var urls []string
	for _, id := range ids {
		urls = append(urls, "https://"+d.nodes[id].http)
	}
	return strings.Join(urls, ",")
}

// run runs the program's command line, and returns what it prints.
func (d *deployment) run(code int, args ...string) string {
	d.t.Helper()
	cmd := exec.Command(d.program, append([]string{"cluster"}, args...)...)
	cmd.Dir = d.dir
	out, _ := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		d.t.Fatalf("%q exits with %d, want %d:\n%s", args, cmd.ProcessState.ExitCode(), code, out)
	}
	return string(out)
}

// operate runs a command for the cluster through one node.
func (d *deployment) operate(through string, args ...string) string {
	d.t.Helper()
	return d.operateWithCode(0, through, args...)
}

func (d *deployment) operateWithCode(code int, through string, args ...string) string {
	d.t.Helper()
	return d.run(code, append(args, "-server", d.servers(through), "-token-file", "tokens", "-tls-ca", "certs/ca.pem", "-wait", "1m")...)
}

// wantMembers waits until a node is healthy, and these are the members.
func (d *deployment) wantMembers(through, want string) {
	d.t.Helper()
	var got []string
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		var status struct {
			Members []struct {
				ID    string
				Voter bool
			}
		}
		must(d.t, json.Unmarshal([]byte(d.operate(through, "status", "-json")), &status))
		got = nil
		for _, m := range status.Members {
			if m.Voter {
				got = append(got, m.ID)
			}
		}
		slices.Sort(got)
		if strings.Join(got, " ") == want {
			return
		}
	}
	d.t.Fatalf("the voters are %q, want %s", got, want)
}

// request repeats a request until the answer contains a text.
func (d *deployment) request(id, route, key, body, want string) {
	d.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	var got string
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		r, err := http.NewRequest(method, d.servers(id)+path, strings.NewReader(body))
		must(d.t, err)
		r.Header.Set("Idempotency-Key", key)
		r.Header.Set("Authorization", "Bearer "+clientToken)
		if path == "/metrics" {
			r.Header.Set("Authorization", "Bearer 0123456789abcdef")
		}
		response, err := d.client.Do(r)
		if got = fmt.Sprint(err); err == nil {
			answer, _ := io.ReadAll(response.Body)
			response.Body.Close()
			got = response.Status + " " + string(answer)
		}
		if strings.Contains(got, want) {
			return
		}
	}
	d.t.Fatalf("%s on %s returns %s, want %s", route, id, got, want)
}

func TestAnOperatorNeedsOnlyTheCommandLine(t *testing.T) {
	first := build(t)
	second := build(t, "Version: 2", "Version: 3",
		"func main() {", `var count = raftstore.Register(&kinds, "count", func(l *ledger, _ any) (int, error) { return len(l.Accounts), nil })
			func main() {`,
		"httpapi.Query(", `httpapi.Kind("count", count), httpapi.Query(`)
	d := deploy(t, first, "n1", "n2", "n3", "n4")

	peers := fmt.Sprintf("n1=%s,n2=%s,n3=%s", d.nodes["n1"].raft, d.nodes["n2"].raft, d.nodes["n3"].raft)
	for _, id := range []string{"n1", "n2", "n3"} {
		d.start(id, "-peers", peers)
	}
	d.wantMembers("n1", "n1 n2 n3")
	const payment = `{"Account": "alice", "Cents": 700}`
	d.request("n2", "POST /deposits", "1", payment, `"Available":700`)
	d.request("n3", "POST /holds", "2", `{"From": "alice", "To": "bob", "Cents": 300, "Seconds": 3600}`, "200 OK 1")
	d.request("n1", "POST /holds", "3", `{"From": "alice", "To": "bob", "Cents": 100, "Seconds": 1}`, "200 OK 2")
	d.request("n1", "POST /holds", "4", `{"From": "alice", "Cents": 900}`, `409 Conflict {"error":"insufficient funds"`)
	d.request("n1", "GET /accounts/alice", "", "", `"Available":400,"Held":300`)
	d.request("n1", "GET /metrics", "", "", `ha_dispatcher_raftstore_timers{node="n1"} 1`)

	t.Log("add a node, and remove another")
	d.start("n4", "-join", d.servers("n2", "n3"))
	d.wantMembers("n4", "n1 n2 n3 n4")
	d.operate("n4", "remove", "n1")
	must(t, d.stop("n1", syscall.SIGTERM))
	d.wantMembers("n2", "n2 n3 n4")

	t.Log("replace the leader, whose machine is lost")
	d.operate("n3", "transfer", "n3")
	d.stop("n3", syscall.SIGKILL)
	d.deposit(d.servers("n1", "n3", "n4"), "carol", 5)
	d.request("n2", "POST /statements", "", `{"Account": "carol"}`, `"Value":{"Available":5,"Held":0}}],"Next":null`)
	d.webhook.want("alice", 700, -300, -100, 0, 100)
	d.webhook.want("carol", 5)
	must(t, os.RemoveAll(filepath.Join(d.dir, "n3")))
	d.operate("n2", "remove", "n3")
	d.nodes["n3"] = &process{raft: reserveAddress(t), http: reserveAddress(t)}
	d.start("n3", "-join", d.servers("n1", "n2"))
	d.wantMembers("n3", "n2 n3 n4")
	d.request("n3", "POST /deposits", "1", payment, `"Available":700`)

	t.Log("back up and restore")
	d.operate("n4", "backup", "ledger.backup")
	d.request("n2", "POST /settlements", "5", `{"Hold": 1, "Pay": true}`, `"Available":300`)
	d.webhook.want("bob", 300)
	d.operate("n2", "restore", "-yes", "ledger.backup")
	d.operate("n4", "resume", "-yes")
	d.request("n3", "GET /accounts/bob", "", "", `"Available":0`)

	t.Log("upgrade")
	d.program = second
	for _, id := range []string{"n2", "n3", "n4"} {
		if id != "n2" {
			d.request("n2", "POST /count", "6", "{}", "503 Service Unavailable")
		}
		must(t, d.stop(id, syscall.SIGTERM))
		d.start(id)
		d.wantMembers(id, "n2 n3 n4")
	}
	d.request("n2", "POST /count", "6", "{}", "200 OK 2")
	d.request("n4", "POST /deposits", "1", `{"Account": "alice", "Cents": 1}`, "400 Bad Request")
	d.request("n4", "POST /settlements", "7", `{"Hold": 1, "Pay": true}`, `"Available":300`)
	d.operate("n3", "verify")

	t.Log("change all addresses")
	d.operate("n2", "backup", "ledger.backup")
	members := []string{"n2", "n3", "n4"}
	var moved []string
	for _, id := range members {
		must(t, d.stop(id, syscall.SIGTERM))
		d.nodes[id] = &process{raft: reserveAddress(t), http: reserveAddress(t)}
		moved = append(moved, id+"="+d.nodes[id].raft)
	}
	for _, id := range members {
		d.run(0, "recover", "-data-dir", id, "-encryption-key-file", "keys", "-peers", strings.Join(moved, ","), "-yes")
	}
	for _, id := range members {
		d.start(id, "-peers", strings.Join(moved, ","), "-backup-dir", "backups")
	}
	d.operate("n3", "resume", "-yes")
	d.wantMembers("n2", "n2 n3 n4")
	d.operate("n3", "verify")
	d.request("n4", "GET /accounts/bob", "", "", `"Available":300`)
	d.request("n4", "GET /metrics", "", "", `ha_dispatcher_backup_interval_seconds{node="n4"} 3600`)
	d.request("n4", "POST /settlements", "7", `{"Hold": 1, "Pay": true}`, `"Available":300`)

	d.webhook.want("bob", 300, 300) // the restore has undone the first

	t.Log("read a stopped node")
	must(t, d.stop("n4", syscall.SIGTERM))
	for verb, want := range map[string]string{"log": `"commandKind":"settle"`, "state": `"Available": 400`} {
		if out := d.run(0, verb, "-data-dir", "n4", "-encryption-key-file", "keys"); !strings.Contains(out, want) {
			t.Errorf("%s prints\n%s\nwant %s in it", verb, out, want)
		}
	}
}
