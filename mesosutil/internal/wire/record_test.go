package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"
	"github.com/mesos/mesos-go/api/v1/lib/recordio"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func readRecords(src io.Reader, limit int) (records []string, err error) {
	r := NewRecordReader(src, limit)
	for {
		frame, err := r.ReadFrame()
		if err != nil {
			return records, err
		}
		records = append(records, string(frame))
	}
}

func TestRecordReaderSplitsRecordsAndRefusesMalformedOnes(t *testing.T) {
	for in, want := range map[string]struct {
		records []string
		err     error
	}{
		"":                         {nil, io.EOF},
		"3\nabc":                   {[]string{"abc"}, io.EOF},
		"3\nabc1\nd":               {[]string{"abc", "d"}, io.EOF},
		"0\n0\n1\na0\n":            {[]string{"a"}, io.EOF},
		" 3 \nabc":                 {[]string{"abc"}, io.EOF},
		"2\na\n":                   {[]string{"a\n"}, io.EOF},
		"3\nab":                    {nil, io.ErrUnexpectedEOF},
		"3\n":                      {nil, io.ErrUnexpectedEOF},
		"3":                        {nil, io.ErrUnexpectedEOF},
		"\n":                       {nil, mesosutil.ErrRecord},
		"-1\na":                    {nil, mesosutil.ErrRecord},
		"x\na":                     {nil, mesosutil.ErrRecord},
		"101\n":                    {nil, mesosutil.ErrRecord},
		"18446744073709551615\na":  {nil, mesosutil.ErrRecord},
		"99999999999999999999\na":  {nil, mesosutil.ErrRecord},
		strings.Repeat("0", 21):    {nil, mesosutil.ErrRecord},
		"00000000000000000003\nab": {nil, io.ErrUnexpectedEOF},
	} {
		for name, src := range map[string]io.Reader{"whole": strings.NewReader(in), "byte by byte": iotest.OneByteReader(strings.NewReader(in))} {
			records, err := readRecords(src, 100)
			if diff := cmp.Diff(want.records, records); diff != "" || !errors.Is(err, want.err) {
				t.Errorf("reading %q (%s) ended with %v, want %v; records (-want +got):\n%s", in, name, err, want.err, diff)
			}
		}
	}
}

func TestLargeRecordsGiveTheirBufferBack(t *testing.T) {
	large := strings.Repeat("x", 3*maxReusedBuffer)
	r := NewRecordReader(strings.NewReader(fmt.Sprintf("%d\n%s1\ny", len(large), large)), len(large))
	if frame, err := r.ReadFrame(); err != nil || string(frame) != large {
		t.Fatalf("ReadFrame = %d bytes, %v, want the record of %d bytes", len(frame), err, len(large))
	}
	frame, err := r.ReadFrame()
	assert.NoError(t, err)
	assert.Equal(t, "the small record", string(frame), "y")
	if cap(r.buf) > maxReusedBuffer {
		t.Fatalf("the buffer's capacity after the small record: got %v, want at most %v", cap(r.buf), maxReusedBuffer)
	}
}

// This reader must read whatever mesos-go's writer writes, and no input may
// make it panic or read beyond its limit.
func FuzzRecords(f *testing.F) {
	f.Add([]byte("3\nabc"), []byte("x"))
	f.Add([]byte("18446744073709551615\n"), []byte{})
	f.Fuzz(func(t *testing.T, raw, record []byte) {
		records, err := readRecords(bytes.NewReader(raw), 64)
		if err == nil {
			t.Fatal("no end")
		}
		for _, r := range records {
			if len(r) == 0 || len(r) > 64 {
				t.Fatalf("a record: got %d bytes, want 1 to 64", len(r))
			}
		}
		if len(record) == 0 {
			return
		}
		var stream bytes.Buffer
		if err := recordio.NewWriter(&stream).WriteFrame(record); err != nil {
			t.Fatal(err)
		}
		got, err := readRecords(&stream, len(record))
		if !errors.Is(err, io.EOF) || len(got) != 1 || got[0] != string(record) {
			t.Fatalf("read %q, %v, want only %q, then io.EOF", got, err, record)
		}
	})
}
