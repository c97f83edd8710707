package httpwire

import (
	"net/http"
	"slices"
	"time"
)

const (
	// TransferTimeout is how long a client may take to send its body, or to accept each part of a response.
	TransferTimeout = 30 * time.Second
	// partBytes is the size of such a part, so a response's deadline grows with its size.
	partBytes = 1 << 20
)

// WriteLine writes data and a line break. It fails if the client stalls, which would otherwise keep data in memory for as long
// as the connection lasts. It replaces the server's WriteTimeout.
func WriteLine(w http.ResponseWriter, data []byte) error {
	for part := range slices.Chunk(append(data, '\n'), partBytes) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(TransferTimeout)) // middleware may have no deadlines
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}
