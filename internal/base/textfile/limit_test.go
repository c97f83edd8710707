package textfile

import (
	"errors"
	"testing"
)

func TestAFileThatNeverEndsIsRefused(t *testing.T) {
	if _, err := Read("/dev/zero"); !errors.Is(err, errTooLarge) {
		t.Errorf("got %v, want %v", err, errTooLarge)
	}
}
