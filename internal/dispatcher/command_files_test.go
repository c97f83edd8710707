package dispatcher

import (
	"bytes"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func TestOnlyANewCommandFetchesItsFiles(t *testing.T) {
	s, _ := serviceWithQueue()
	d, _, err := launch.Describe(s.cfg.Launch, launch.Submission{Properties: map[string]string{
		sparkconf.DriverCommand.Name: "true", sparkconf.Files.Name: "/missing", sparkconf.Archives.Name: "/missing.zip",
	}})
	if err != nil {
		t.Fatal(err)
	}
	current, err := s.submission(d)
	if err != nil {
		t.Fatal(err)
	}
	earlier := &fsmpb.SubmitDriver{Spec: bytes.TrimSuffix(current.Spec, fetchFilesSuffix)}
	if got, want := fingerprint("key", current), fingerprint("key", earlier); got != want {
		t.Errorf("fingerprint %x, want %x", got, want)
	}
	for c, want := range map[*fsmpb.SubmitDriver]int{current: 2, earlier: 0} {
		stored, err := DecodeSpec(c.Spec)
		if err != nil {
			t.Fatal(err)
		}
		if task, err := launch.Task(s.cfg.Launch, stored, launch.Placement{}); err != nil || len(task.Command.GetURIs()) != want {
			t.Errorf("got %v, %v; want %d URIs", task.Command.GetURIs(), err, want)
		}
		if again, err := EncodeSpec(stored); err != nil || !bytes.Equal(again, c.Spec) {
			t.Errorf("a resubmission has %x, %v; want %x", again, err, c.Spec)
		}
	}
}
