package network

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// rejections lists reasons for which n2 rejects n1, with the code and the text of release 0.9.0 for each, and what n1 must conclude.
var rejections = []struct {
	refusal error
	code    byte
	text    string
	cause   error
}{
	{fmt.Errorf("%w: why", errs.ErrWrongCluster), 1, "raftstore: another cluster: why", errs.ErrWrongCluster},
	{fmt.Errorf("%w: why", errs.ErrWrongNode), 2, "raftstore: belongs to another node: why", errs.ErrWrongNode},
	{fmt.Errorf("%w: why", errs.ErrUntrusted), 3, "raftstore: peer not trusted: why", errs.ErrUntrusted},
	{fmt.Errorf("%w: n1 is gone", errs.ErrCallerRemoved), 4, "raftstore: removed from the cluster: n1 is gone", errs.ErrRemoved},
	{fmt.Errorf("%w: n2 is gone", errs.ErrRemoved), 0, "raftstore: removed from the cluster: n2 is gone", nil},
	{fmt.Errorf("%w: n10 is gone", errs.ErrRemoved), 0, "raftstore: removed from the cluster: n10 is gone", nil},
	{
		fmt.Errorf("%w: %w: why", errs.ErrNotAdmitted, errs.ErrWrongCluster), 0,
		"raftstore: this node is not admitted to a cluster: raftstore: another cluster: why", nil,
	},
}

// withLength returns the response in which release 0.9.0 sends a text. That is also all that it reads.
func withLength(text string) []byte { return append([]byte{byte(len(text))}, text...) }

// wantRejection checks that n1 takes a response for a rejection with this text and no other cause.
func wantRejection(t *testing.T, response []byte, text string, cause error) {
	t.Helper()
	err := readResponse(bytes.NewReader(response), "n1")
	assert.ErrorIs(t, text, err, errs.ErrRefused)
	assert.Equal(t, "the text", err.Error(), errs.ErrRefused.Error()+": "+text)
	for _, known := range []error{errs.ErrWrongCluster, errs.ErrWrongNode, errs.ErrUntrusted, errs.ErrRemoved} {
		assert.Equal(t, fmt.Sprintf("whether %q is %q", response, known), errors.Is(err, known), errors.Is(cause, known))
	}
}

func TestARejectionIsThatOfTheLastReleaseFollowedByACode(t *testing.T) {
	for _, r := range rejections {
		var sent bytes.Buffer
		assert.NoError(t, writeResponse(&sent, r.refusal))
		assert.Equal(t, "the response", sent.String(), string(append(withLength(r.text), r.code)))
	}
}

func TestARejectionWithoutACodeIsRecognizedByItsText(t *testing.T) {
	for _, r := range rejections {
		wantRejection(t, withLength(r.text), r.text, r.cause)
	}
}

func TestTheCodeOfARejectionDecidesWhateverItsText(t *testing.T) {
	const laterCode = 200
	for _, r := range rejections {
		wantRejection(t, append(withLength("other words"), r.code), "other words", r.cause)
		wantRejection(t, append(withLength(r.text), laterCode), r.text, nil)
	}
}
