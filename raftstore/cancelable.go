package raftstore

import (
	"context"
	"io"
)

// cancelableReader fails once ctx has ended. It does not interrupt a Read.
type cancelableReader struct {
	ctx context.Context
	io.ReadCloser
}

func (r cancelableReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.ReadCloser.Read(p)
}

// cancelableWriter fails once ctx has ended. It does not interrupt a Write.
type cancelableWriter struct {
	ctx context.Context
	io.Writer
}

func (w cancelableWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}
