// Command sparkfixture prints the paths of Spark and its application as JSON.
// If necessary, it downloads and compiles them first, and shows the progress on stderr.
//
//	go run ./internal/test/sparkfixture/cmd/sparkfixture [VERSION]
//
// If they are unavailable, it exits with 3 and explains on stderr how to get
// them.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run executes the command and returns its exit status.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) (status int) {
	version := sparkfixture.Version3
	if len(args) > 0 {
		version = args[0]
	}
	spark, err := sparkfixture.FindWithProgress(ctx, version,
		func(line string) { _, _ = fmt.Fprintf(stderr, "  Spark %s: %s\n", version, line) })
	if err == nil {
		err = json.NewEncoder(stdout).Encode(map[string]string{
			"version":   spark.Version(),
			"home":      spark.Home(),
			"submit":    spark.SubmitPath(),
			"appJar":    spark.AppJar(),
			"mainClass": sparkfixture.MainClass,
		})
	}
	switch {
	case err == nil:
		return 0
	case errors.Is(err, sparkfixture.ErrUnavailable):
		status = 3
	default:
		status = 1
	}
	_, _ = fmt.Fprintln(stderr, err)
	return status
}
