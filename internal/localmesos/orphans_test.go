package localmesos_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const orphanEnv = "LOCALMESOS_ORPHAN_HELPER"

// runOrphanHelper is the main function of a process to be killed.
func runOrphanHelper() {
	m, err := localmesos.Start(context.Background(), localmesos.Options{WorkDir: os.Getenv(orphanEnv)})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println(m.Addr())
	select {}
}

// SIGKILL of the process that embeds Mesos ends all its tasks and their child
// processes.
func TestNothingOutlivesAKilledProcess(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), orphanEnv+"="+t.TempDir())
	out, err := cmd.StdoutPipe()
	assert.NoError(t, err)
	assert.NoError(t, cmd.Start())
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	assert.NoError(t, err)
	f := subscribe(t, strings.TrimSpace(line), codecs.MediaTypeProtobuf, aware())
	pidFile := t.TempDir() + "/pids"
	f.launch(shell("past", "true"))
	f.until("past", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
	f.run(shell("t", "echo $$ >> "+pidFile+"; (trap '' TERM; sleep 1000) & echo $! >> "+pidFile+"; set -m; sleep 1000 & echo $! >> "+pidFile+"; wait"))
	pids := pidsIn(t, pidFile, 3) // the last is in a group of its own
	cmd.Process.Kill()
	cmd.Wait()
	gone(t, pids...)
}
