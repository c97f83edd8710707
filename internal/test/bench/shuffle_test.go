package bench_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

const mapTasks, reduceTasks = 16, 8

// TestRealShuffle compares the shuffle service with Spark's own. Both serve the same files.
func TestRealShuffle(t *testing.T) {
	table := newTable(t, "shuffle")
	spark := sparkfixture.Require(t)
	table.note("Spark " + spark.Version())
	table.publish(compareShuffles(t, nil, ourShuffle(t), shuffleService{"Spark's service", func(port string) []string {
		return append(shuffleJVM(spark, t.TempDir()), "-Dspark.shuffle.service.port="+port, "org.apache.spark.deploy.mesos.MesosExternalShuffleService")
	}}))
}

// TestRealTLSShuffle compares it with both of Spark 4's implementations of TLS.
func TestRealTLSShuffle(t *testing.T) {
	table := newTable(t, "shuffle-tls")
	spark, dir := sparkfixture.Require4(t), t.TempDir()
	table.note("Spark " + spark.Version())
	if out, err := exec.Command(filepath.Join(spark.JavaHome(), "bin", "javac"), "-proc:none", "-cp", filepath.Join(spark.Home(), "jars", "*"),
		"-d", dir, "LoopbackShuffle.java").CombinedOutput(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
	pair, err := certs.NewAuthority(time.Now().Add(48 * time.Hour))
	assert.NoError(t, err)
	ca, err := certs.ReadAuthority(pair)
	assert.NoError(t, err)
	pair, err = ca.Issue("bench", nil, time.Now().Add(24*time.Hour))
	assert.NoError(t, err)
	assert.NoError(t, os.WriteFile(dir+"/key", pair.Key, 0o600))
	assert.NoError(t, os.WriteFile(dir+"/chain", pair.Certificate, 0o600))
	client := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "bench"}
	client.RootCAs.AddCert(ca.Certificate())
	conf := []string{"spark.ssl.rpc.enabled=true", "spark.ssl.rpc.privateKey=" + dir + "/key", "spark.ssl.rpc.certChain=" + dir + "/chain",
		"spark.ssl.rpc.keyStore=" + dir + "/key", // not read, but Spark insists that it exists
		"spark.ssl.rpc.enabledAlgorithms=TLS_AES_128_GCM_SHA256"}
	theirs := func(name, openSSL string) shuffleService {
		return shuffleService{name, func(port string) []string {
			return slices.Concat(shuffleJVM(spark, dir), []string{"LoopbackShuffle", port, "spark.ssl.rpc.openSslEnabled=" + openSSL}, conf)
		}}
	}
	table.publish(compareShuffles(t, client, ourShuffle(t, conf...), theirs("Spark 4", "false"), theirs("Spark 4, `openSslEnabled`", "true")))
}

type shuffleService struct {
	name    string
	command func(port string) []string
}

func ourShuffle(t *testing.T, conf ...string) shuffleService {
	return shuffleService{"ha-dispatcher", func(port string) []string {
		words := []string{program, "shuffle-service", "--host", "127.0.0.1", "--port", port, "--webui-port", "-1", "--data-dir", t.TempDir()}
		for _, pair := range conf {
			words = append(words, "--conf", pair)
		}
		return words
	}}
}

func shuffleJVM(spark *sparkfixture.Spark, classes string) []string {
	java := []string{filepath.Join(spark.JavaHome(), "bin", "java"), "-Xmx1g", "-cp", classes + ":" + filepath.Join(spark.Home(), "jars", "*")}
	for _, p := range []string{"java.lang", "java.nio", "java.util", "sun.nio.ch"} {
		java = append(java, "--add-opens=java.base/"+p+"=ALL-UNNAMED")
	}
	return java
}

// compareShuffles measures the services, with TLS unless secure is nil, and returns the rows of a table.
func compareShuffles(t *testing.T, secure *tls.Config, services ...shuffleService) [][]any {
	files := filepath.Join(t.TempDir(), "blockmgr-bench")
	shuffles := make(map[string]int32) // by the type of request
	var loads []load
	for i, size := range []int{4 << 10, 64 << 10, 1 << 20} {
		what := fmt.Sprintf("%d blocks of %d KiB", mapTasks, size>>10)
		shuffles[what], loads = int32(i), append(loads, load{what, 8})
		writeShuffle(t, files, i, size)
	}
	service := func(name string, command func(port string) []string) system {
		addr := netutil.ReserveAddr(t)
		_, number, _ := net.SplitHostPort(addr)
		s := system{name: name, pids: []int{run(t, []string{"SPARK_LOCAL_IP=127.0.0.1"}, command(number)...)}}
		register := shufflewire.RegisterExecutor{AppID: "bench", ExecID: "1", LocalDirs: []string{files}, SubDirs: 1,
			ShuffleManager: "org.apache.spark.shuffle.sort.SortShuffleManager"}
		until(t, name, func() bool {
			c, err := dialShuffle(addr, secure)
			if err != nil {
				return false
			}
			defer c.Close()
			_, err = c.call(register)
			return err == nil
		})
		s.request = func(what string, l loadgen.Load) *loadgen.Stats {
			stats, _ := l.Run(t.Context(), func(int) loadgen.Client {
				c, err := dialShuffle(addr, secure)
				assert.NoError(t, err)
				c.shuffle = shuffles[what]
				return c
			})
			return stats[""]
		}
		return s
	}
	var all []system
	for _, s := range services {
		all = append(all, service(s.name, s.command))
	}
	rows := compare(t, all, loads)
	for _, s := range all {
		rows = append(rows, []any{"resident memory afterwards", "", s.name, fmt.Sprintf("%d MiB", memory(s.pids[0]))})
	}
	return rows
}

// writeShuffle writes the map outputs of a shuffle into an executor's directory, which has one subdirectory.
func writeShuffle(t *testing.T, files string, shuffle, size int) {
	index := make([]byte, 8)
	for r := range reduceTasks {
		index = binary.BigEndian.AppendUint64(index, uint64((r+1)*size))
	}
	for m := range mapTasks {
		for kind, content := range map[string][]byte{"index": index, "data": make([]byte, reduceTasks*size)} {
			path := filepath.Join(files, "00", fmt.Sprintf("shuffle_%d_%d_0.%s", shuffle, m, kind))
			assert.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
			assert.NoError(t, os.WriteFile(path, content, 0o644))
		}
	}
}

// shuffleClient fetches blocks like a reducer in Spark: it requests a stream for one block of
// each map, and then all its chunks at once.
type shuffleClient struct {
	net.Conn
	frames  *shufflewire.Reader
	shuffle int32
}

func dialShuffle(addr string, secure *tls.Config) (*shuffleClient, error) {
	c, err := net.Dial("tcp", addr)
	if err == nil && secure != nil {
		c = tls.Client(c, secure)
	}
	return &shuffleClient{Conn: c, frames: shufflewire.NewReader(bufio.NewReaderSize(c, 256<<10), 1<<30, nil)}, err
}

func (c *shuffleClient) Close() { _ = c.Conn.Close() }

func (c *shuffleClient) Send(_ context.Context, n int) (kind string, err error) {
	var from []int64
	var what [][]int32
	for m := range mapTasks {
		from, what = append(from, int64(m)), append(what, []int32{int32(n % reduceTasks)})
	}
	m, err := c.call(shufflewire.NewFetchShuffleBlocks("bench", "1", c.shuffle, from, what, false))
	if err != nil {
		return "", err
	}
	var requests []byte
	for i := range mapTasks {
		requests = shufflewire.AppendFrame(requests, shufflewire.Frame{Type: shufflewire.ChunkFetchRequest,
			StreamID: m.(shufflewire.StreamHandle).StreamID, ChunkIndex: int32(i)})
	}
	if _, err := c.Write(requests); err != nil {
		return "", err
	}
	for range mapTasks {
		if f, err := c.frames.Next(); err != nil || f.Type != shufflewire.ChunkFetchSuccess {
			return "", fmt.Errorf("%v %s: %w", f.Type, f.Error, err)
		}
	}
	return "", nil
}

// call sends a message and returns the response.
func (c *shuffleClient) call(m shufflewire.Message) (shufflewire.Message, error) {
	if _, err := c.Write(shufflewire.AppendFrame(nil,
		shufflewire.Frame{Type: shufflewire.RPCRequest, RequestID: 1, Body: shufflewire.AppendMessage(nil, m)})); err != nil {
		return nil, err
	}
	f, err := c.frames.Next()
	if err != nil || f.Type != shufflewire.RPCResponse {
		return nil, fmt.Errorf("%v %s: %w", f.Type, f.Error, err)
	}
	if len(f.Body) == 0 {
		return nil, nil
	}
	return shufflewire.DecodeMessage(bytes.Clone(f.Body))
}
