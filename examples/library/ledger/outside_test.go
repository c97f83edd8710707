package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"example.com/library/ledger/api"
)

// receiver is the other end of the webhook. It fails the first delivery of each message.
type receiver struct {
	*httptest.Server
	t *testing.T

	mu         sync.Mutex
	deliveries map[string]int     // by id
	amounts    map[string][]int64 // by account
}

func newReceiver(t *testing.T) *receiver {
	r := &receiver{t: t, deliveries: map[string]int{}, amounts: map[string][]int64{}}
	r.Server = httptest.NewServer(r)
	t.Cleanup(r.Close)
	return r
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	var b api.Booking
	if err := json.NewDecoder(request.Body).Decode(&b); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	id := request.Header.Get("Idempotency-Key")
	r.deliveries[id]++
	switch r.deliveries[id] {
	case 1:
		w.WriteHeader(http.StatusServiceUnavailable)
	case 2:
		r.amounts[b.Key.Account] = append(r.amounts[b.Key.Account], b.Value.Available)
	}
}

// want waits until an account's bookings have these amounts.
func (r *receiver) want(account string, amounts ...int64) {
	r.t.Helper()
	var got []int64
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		r.mu.Lock()
		got = slices.Clone(r.amounts[account])
		r.mu.Unlock()
		if slices.Equal(got, amounts) {
			return
		}
	}
	r.t.Fatalf("the webhook has received %v for %s, want %v", got, account, amounts)
}

// deposit runs the client for an empty account.
func (d *deployment) deposit(servers, account string, cents int) {
	d.t.Helper()
	cmd := exec.Command("go", "run", "./deposit", "-server", servers, "-tls-ca", filepath.Join(d.dir, "certs", "ca.pem"),
		"-account", account, "-cents", fmt.Sprint(cents))
	cmd.Env = append(cmd.Environ(), "TOKEN="+clientToken)
	out, err := cmd.CombinedOutput()
	if want := fmt.Sprintln(cents, "cents are available"); err != nil || string(out) != want {
		d.t.Fatalf("the client prints %q (%v), want %q", out, err, want)
	}
}

func TestTheClientDoesNotLinkRaft(t *testing.T) {
	packages, err := exec.Command("go", "list", "-deps", "./deposit").Output()
	must(t, err)
	if found := regexp.MustCompile(`(?m)^.*(hashicorp|bolt|prometheus|/raftstore$).*`).FindAll(packages, -1); found != nil {
		t.Errorf("the client links %s", found)
	}
}
