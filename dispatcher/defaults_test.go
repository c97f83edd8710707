package dispatcher_test

import (
	"regexp"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestSecretsAreRedactedByDefault(t *testing.T) {
	if got := dispatcher.NewService(dispatcher.Config{}, nil, fsm.New()).Redaction(); got == nil || !got.MatchString("spark.my.password") {
		t.Errorf("the default is %v", got)
	}
	own := dispatcher.Config{Launch: launch.DispatcherConf{Redaction: regexp.MustCompile("")}}
	if got := dispatcher.NewService(own, nil, fsm.New()).Redaction(); got != own.Launch.Redaction {
		t.Errorf("an empty pattern became %v", got)
	}
}

func TestAPartialPolicyIsCompleted(t *testing.T) {
	completed := fsm.DefaultPolicy()
	completed.MaxDrivers, completed.MaxRetries = 7, 3
	for _, c := range []struct{ given, want *fsm.Policy }{
		{&fsm.Policy{MaxDrivers: 7, MaxRetries: 3}, completed},
		{&fsm.Policy{MaxDrivers: 7, DedupWindow: 9}, &fsm.Policy{MaxDrivers: 7, DedupWindow: 9}},
	} {
		before := proto.CloneOf(c.given)
		s := newStage(t, func(d *dispatcher.Config) { d.Policy = c.given })
		if got := s.state.Policy(); !proto.Equal(got, c.want) || !proto.Equal(c.given, before) {
			t.Errorf("%v is committed as %v, and the caller now has %v", before, got, c.given)
		}
	}
}
