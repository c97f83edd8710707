package sparkfixture_test

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// This example is not run, because it needs a Mesos and a ZooKeeper.
// internal/test/e2e migrates such a dispatcher.
func Example() {
	dir, err := os.MkdirTemp("", "upstream-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	d, err := sparkfixture.StartDispatcher(context.Background(), sparkfixture.DispatcherOptions{
		Master: "127.0.0.1:5050", ZooKeeper: "127.0.0.1:2181", Dir: "/spark_mesos_dispatcher", WorkDir: dir,
	})
	if err != nil {
		panic(err)
	}
	fmt.Println("spark-submit --master mesos://" + d.URL())
	d.Stop() // its drivers keep running
}

func TestADispatcherWithoutMesosDoesNotCountAsStarted(t *testing.T) {
	d, err := sparkfixture.StartDispatcher(cancelled(t),
		sparkfixture.DispatcherOptions{Master: "127.0.0.1:1", ZooKeeper: "127.0.0.1:1", Dir: "/d", WorkDir: t.TempDir()})
	if err == nil {
		d.Kill()
		t.Error("it counts as started")
	}
}

func cancelled(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}
