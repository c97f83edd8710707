package upload

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
)

// verifier is a reader for exactly one file of a known size and hash. It withholds the bytes of the last read unless
// the hash matches, so that nobody downstream mistakes wrong contents for a complete file.
type verifier struct {
	r    io.Reader
	want string // the SHA-256 in hexadecimal
	left int64  // bytes yet to be read
	sum  hash.Hash
}

// newVerifier returns a reader for the next size bytes of r, whose SHA-256 in hexadecimal must be wantHash.
func newVerifier(r io.Reader, wantHash string, size int64) *verifier {
	return &verifier{r: r, want: wantHash, left: size, sum: sha256.New()}
}

// Read implements io.Reader. It fails with io.ErrUnexpectedEOF if the file is too short, and with ErrMismatch if the
// hash is wrong.
func (v *verifier) Read(p []byte) (n int, err error) {
	if v.left > 0 {
		n, err = v.r.Read(p[:min(int64(len(p)), v.left)])
		v.sum.Write(p[:n])
		v.left -= int64(n)
	}
	switch {
	case v.left > 0 && errors.Is(err, io.EOF):
		return n, io.ErrUnexpectedEOF
	case v.left > 0:
		return n, err
	case hex.EncodeToString(v.sum.Sum(nil)) != v.want:
		return 0, ErrMismatch
	}
	return n, io.EOF
}
