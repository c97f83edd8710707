// Command demo shows the main feature: drivers are submitted to three dispatcher nodes with a small Mesos on
// loopback, the leader is killed with SIGKILL while they are running, and every driver finishes without being
// restarted.
//
// It needs bin/ha-dispatcher. With a JDK 17 and pip, it submits real Spark
// drivers with the real spark-submit; otherwise, it submits plain commands.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

const demoTimeout = 170 * time.Second // for the demo, without the download of Spark

func main() {
	binary := flag.String("binary", "bin/ha-dispatcher", "path of the program")
	noSpark := flag.Bool("no-spark", false, "use plain commands even if Spark is available")
	keep := flag.Bool("keep", false, "keep the directory with logs and sandboxes")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *binary, *noSpark, *keep); err != nil {
		fmt.Fprintln(os.Stderr, "demo failed:", err)
		os.Exit(1)
	}
}

// run starts a cluster in a temporary directory and plays the scenario on it. The directory is kept if the demo fails
// or keep is set.
func run(ctx context.Context, binary string, noSpark, keep bool) (err error) {
	binary, err = filepath.Abs(binary)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "ha-dispatcher-demo-")
	if err != nil {
		return err
	}
	defer func() {
		if keep || err != nil {
			fmt.Println("logs and sandboxes are in", dir)
			return
		}
		os.RemoveAll(dir)
	}()
	s := newScenario(dir)
	spark := s.findSpark(ctx, noSpark)
	ctx, cancel := context.WithTimeout(ctx, demoTimeout)
	defer cancel()

	s.step("starting a small Mesos with 2 agents, and 3 dispatcher nodes")
	conf := []string{"spark.mesos.dispatcher.driverMaster=local[2]"}
	if spark != nil {
		conf = append(conf, "spark.mesos.executor.home="+spark.Home(), "spark.home="+spark.Home())
	}
	s.cluster, err = devcluster.Start(ctx, devcluster.Options{Binary: binary, DataDir: dir, Conf: conf})
	if err != nil {
		return err
	}
	defer s.cluster.Close()
	var servers []string
	for _, n := range s.cluster.Info().Nodes {
		s.detail("%s  pid %d  %s", n.ID, n.PID, n.REST)
		servers = append(servers, n.REST)
	}
	if s.client, err = client.New(client.Config{Servers: servers}); err != nil {
		return err
	}
	defer s.client.Close()
	if spark != nil {
		s.work = &sparkJobs{scenario: s, spark: spark}
	} else {
		s.work = &plainJobs{scenario: s}
	}
	return s.run(ctx)
}

// findSpark returns the real Spark, or nil after explaining how to install it.
func (s *scenario) findSpark(ctx context.Context, disabled bool) *sparkfixture.Spark {
	if disabled {
		s.step("without Spark, the drivers are plain commands")
		return nil
	}
	s.step("looking for Spark %s", sparkfixture.Version3)
	spark, err := sparkfixture.FindWithProgress(ctx, sparkfixture.Version3, func(line string) { s.detail("%s", line) })
	if err != nil {
		s.detail("no real Spark available: %v", err)
		if !errors.Is(err, sparkfixture.ErrUnavailable) {
			s.detail("this is unexpected")
		}
		s.detail("for real Spark drivers, install a JDK 17 (javac) and Python with pip, and run this again")
		s.detail("continuing with plain commands as drivers")
		return nil
	}
	s.detail("Spark at %s", spark.Home())
	return spark
}
