//go:build linux && !portable

package shuffle_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/peer"
)

// childEnv makes the test binary run a service instead of tests, so that tests can
// kill a real process.
const childEnv = "SHUFFLE_TEST_SERVE"

func TestMain(m *testing.M) {
	if dir := os.Getenv(childEnv); dir != "" {
		serveAsChild(dir)
		return
	}
	goleak.VerifyTestMain(m)
}

// serveAsChild runs a service with the Spark properties from the environment, and
// prints its two addresses.
func serveAsChild(dir string) {
	var props map[string]string
	if raw := os.Getenv(childEnv + "_PROPS"); raw != "" {
		if err := json.Unmarshal([]byte(raw), &props); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
	}
	cfg, err := shuffle.FromProperties(props)
	if err == nil {
		cfg.Addr, cfg.HTTPAddr, cfg.DataDir = os.Getenv(childEnv+"_ADDR"), "127.0.0.1:0", dir
		var s *shuffle.Service
		if s, err = shuffle.New(cfg); err == nil {
			fmt.Println(s.Addr(), s.HTTPAddr())
			err = s.Serve(context.Background())
		}
	}
	fmt.Println("failed:", err)
	os.Exit(1)
}

// start runs a service until the test ends.
func start(t testing.TB, change func(*shuffle.Config)) *shuffle.Service {
	t.Helper()
	cfg := shuffle.DefaultConfig()
	cfg.Addr = "127.0.0.1:0"
	cfg.Log = slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		cfg.Log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	if change != nil {
		change(&cfg)
	}
	s, err := shuffle.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	ctx, cancel := context.WithCancel(context.Background())
	go func() { served <- s.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
		if err := s.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return s
}

func dial(t testing.TB, s *shuffle.Service, handshake *auth.Client) *blockClient {
	t.Helper()
	return dialAddr(t, s.Addr().String(), handshake)
}

func dialAddr(t testing.TB, addr string, handshake *auth.Client) *blockClient {
	t.Helper()
	c, err := dialBlockClient(addr, handshake)
	if err != nil {
		t.Fatal(err)
	}
	c.Conn.SetDeadline(time.Now().Add(time.Minute)) // fails a test that hangs
	t.Cleanup(c.Close)
	return c
}

// executor is an executor's directory and the files in it.
type executor struct {
	t   testing.TB
	app string
	id  string
	loc *blocks.Location
}

func newExecutor(t testing.TB, app, id string) *executor {
	t.Helper()
	var dirs []string
	for i := range 2 {
		dir := filepath.Join(t.TempDir(), fmt.Sprintf("blockmgr-%d", i))
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		dirs = append(dirs, dir)
	}
	loc, err := blocks.NewLocation(dirs, 64, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &executor{t: t, app: app, id: id, loc: loc}
}

func (e *executor) register(c *blockClient) {
	e.t.Helper()
	_, err := c.RPC(shufflewire.RegisterExecutor{AppID: e.app, ExecID: e.id, LocalDirs: e.loc.Dirs, SubDirs: 64,
		ShuffleManager: "org.apache.spark.shuffle.sort.SortShuffleManager"})
	if err != nil {
		e.t.Fatal(err)
	}
}

func (e *executor) path(name string) string {
	dir, rel := e.loc.Find(name)
	return filepath.Join(dir, rel)
}

func (e *executor) write(name string, p []byte) {
	e.t.Helper()
	if err := os.MkdirAll(filepath.Dir(e.path(name)), 0o755); err != nil {
		e.t.Fatal(err)
	}
	if err := os.WriteFile(e.path(name), p, 0o644); err != nil {
		e.t.Fatal(err)
	}
}

// output writes the output of a map task with reduce partitions of these sizes,
// and returns their contents.
func (e *executor) output(shuffle int, mapID int64, sizes ...int) [][]byte {
	e.t.Helper()
	index := make([]byte, 8)
	var data []byte
	var parts [][]byte
	random := rand.NewChaCha8([32]byte{byte(shuffle), byte(mapID)})
	for _, n := range sizes {
		p := make([]byte, n)
		random.Read(p)
		parts = append(parts, p)
		data = append(data, p...)
		index = binary.BigEndian.AppendUint64(index, uint64(len(data)))
	}
	e.write(fmt.Sprintf("shuffle_%d_%d_0.index", shuffle, mapID), index)
	e.write(fmt.Sprintf("shuffle_%d_%d_0.data", shuffle, mapID), data)
	return parts
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// blockClient fetches blocks, as an executor does.
type blockClient struct{ *peer.Client }

func newBlockClient(nc net.Conn, bufferSize int, maxFrameSize int64) *blockClient {
	return &blockClient{peer.New(nc, bufferSize, maxFrameSize)}
}

// dialBlockClient connects to the service at addr without TLS, and authenticates if handshake is not nil.
func dialBlockClient(addr string, handshake *auth.Client) (*blockClient, error) {
	nc, err := net.DialTimeout("tcp", addr, 10*time.Second)
	if err != nil {
		return nil, err
	}
	c := newBlockClient(nc, 256<<10, 1<<30)
	if handshake == nil {
		return c, nil
	}
	if err := c.Authenticate(handshake); err != nil {
		nc.Close()
		return nil, err
	}
	return c, nil
}

// Open sends m, an OpenBlocks or FetchShuffleBlocks message, and returns the handle of the new stream.
func (c *blockClient) Open(m shufflewire.Message) (shufflewire.StreamHandle, error) {
	response, err := c.RPC(m)
	if err != nil {
		return shufflewire.StreamHandle{}, err
	}
	h, ok := response.(shufflewire.StreamHandle)
	if !ok {
		return h, fmt.Errorf("%T instead of a stream handle", response)
	}
	return h, nil
}

// Chunk fetches one chunk of a stream.
func (c *blockClient) Chunk(stream int64, index int32) ([]byte, error) {
	if err := c.Send(shufflewire.Frame{Type: shufflewire.ChunkFetchRequest, StreamID: stream, ChunkIndex: index}); err != nil {
		return nil, err
	}
	return c.ChunkReply(stream, index)
}

// ChunkReply reads the response to an earlier chunk request.
func (c *blockClient) ChunkReply(stream int64, index int32) ([]byte, error) {
	f, err := c.Next()
	switch {
	case err != nil:
		return nil, err
	case f.StreamID != stream || f.ChunkIndex != index:
		return nil, fmt.Errorf("%s for chunk %d of %d, not %d of %d", f.Type, f.ChunkIndex, f.StreamID, index, stream)
	case f.Type == shufflewire.ChunkFetchFailure:
		return nil, &peer.Failure{Text: f.Error}
	}
	return bytes.Clone(f.Body), nil
}

// Stream fetches a chunk with a StreamRequest, as clients do for blocks that go
// to disk.
func (c *blockClient) Stream(stream int64, index int32) ([]byte, error) {
	name := fmt.Sprintf("%d_%d", stream, index)
	if err := c.Send(shufflewire.Frame{Type: shufflewire.StreamRequest, Stream: name}); err != nil {
		return nil, err
	}
	f, err := c.Next()
	switch {
	case err != nil:
		return nil, err
	case f.Type == shufflewire.StreamFailure:
		return nil, &peer.Failure{Text: f.Error}
	case f.Type != shufflewire.StreamResponse || f.Stream != name:
		return nil, fmt.Errorf("%s for %q instead of stream %q", f.Type, f.Stream, name)
	}
	p := make([]byte, f.ByteCount)
	_, err = io.ReadFull(c.Raw(), p)
	return p, err
}
