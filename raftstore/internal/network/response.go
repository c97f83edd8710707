package network

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// A node responds to a preamble with a zero byte if it accepts the caller. Otherwise, it sends its reason, and closes the
// connection:
//
//	length  1 byte, not zero
//	text    for people
//	code    1 byte; release 0.9.0 neither sends nor reads it

// The codes of rejections. They are part of the wire protocol, so they must never be renumbered.
const (
	codeOther byte = iota // also stands for the codes of later releases
	codeWrongCluster
	codeWrongNode
	codeUntrusted
	codeCallerRemoved
)

// causes maps codes to the errors that they stand for.
var causes = map[byte]error{
	codeWrongCluster: errs.ErrWrongCluster, codeWrongNode: errs.ErrWrongNode,
	codeUntrusted: errs.ErrUntrusted, codeCallerRemoved: errs.ErrCallerRemoved,
}

// writeResponse tells the caller whether it may connect. refusal is nil if it may. Its text is cut to the 255 bytes
// that a length of one byte allows.
func writeResponse(conn io.Writer, refusal error) error {
	response := []byte{0}
	if refusal != nil {
		text := refusal.Error()
		text = text[:min(len(text), 255)]
		response = append([]byte{byte(len(text))}, text...)
		response = append(response, codeOf(refusal))
	}
	_, err := conn.Write(response)
	return err
}

// codeOf returns the code with which a caller is rejected.
func codeOf(refusal error) byte {
	if errors.Is(refusal, errs.ErrNotAdmitted) { // it may wrap a rejection that this node got, which says nothing about the caller
		return codeOther
	}
	for code, cause := range causes {
		if errors.Is(refusal, cause) {
			return code
		}
	}
	return codeOther
}

// readResponse reads the response to a preamble from this node, whose ID is id. It returns nil if the node is accepted.
// A rejection wraps errs.ErrRefused, and the error that its code stands for.
func readResponse(conn io.Reader, id string) error {
	var length, code [1]byte
	if _, err := io.ReadFull(conn, length[:]); err != nil {
		return fmt.Errorf("%w: %w", ErrNoResponse, err)
	}
	if length[0] == 0 {
		return nil
	}
	text := make([]byte, length[0])
	if _, err := io.ReadFull(conn, text); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, code[:]); err != nil {
		code[0] = codeOfText(string(text), id)
	}
	return fmt.Errorf("%w: %w", errs.ErrRefused, &errs.PeerError{Text: string(text), Cause: causes[code[0]]})
}

// codeOfText returns the code for a rejection by release 0.9.0, which sends only a text. id is the caller's ID. Without
// it, the text about a removal is about the sender.
func codeOfText(text, id string) byte {
	switch {
	case strings.HasPrefix(text, "raftstore: another cluster: "):
		return codeWrongCluster
	case strings.HasPrefix(text, "raftstore: belongs to another node: "):
		return codeWrongNode
	case strings.HasPrefix(text, "raftstore: peer not trusted: "):
		return codeUntrusted
	case strings.HasPrefix(text, "raftstore: removed from the cluster: "+id+" "):
		return codeCallerRemoved
	}
	return codeOther
}
