//go:build !linux || portable

package shuffle_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
)

func TestTheServiceSaysThatItNeedsLinux(t *testing.T) {
	_, err := shuffle.New(shuffle.Config{Addr: "127.0.0.1:0"})
	if !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "needs Linux") {
		t.Errorf(`New = %v, want ErrUnsupported with "needs Linux"`, err)
	}
}
