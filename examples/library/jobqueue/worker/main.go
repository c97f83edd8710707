// Command worker runs a tenant's jobs, one at a time. It passes each job's input to the program in its arguments, and reports the output.
// The variable TOKEN has the tenant's token.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"example.com/library/jobqueue/api"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

func main() {
	servers := flag.String("server", "http://127.0.0.1:8301", "`URLs` of the nodes, separated by commas")
	ca := flag.String("tls-ca", "", "`file` with the CA of the nodes' certificates")
	flag.Parse()
	header := http.Header{"Authorization": {"Bearer " + os.Getenv("TOKEN")}}
	client, err := remote.NewClient(remote.Config{Servers: strings.Split(*servers, ","), CAFile: *ca, Header: header})
	if err != nil || flag.NArg() == 0 {
		log.Fatal(errors.Join(err, errors.New("usage: TOKEN=... worker [-server URLS] PROGRAM [ARGUMENT...]")))
	}
	for {
		if err := runNext(client, flag.Args()); err != nil {
			if !errors.Is(err, api.ErrIdle) {
				log.Print(err)
			}
			time.Sleep(time.Second)
		}
	}
}

// runNext leases a job, and runs it. If that fails, the lease expires, and the job is tried again.
func runNext(client *remote.Client, command []string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	job, err := api.Lease.Do(ctx, client, api.LeaseArgs{})
	if err != nil {
		return err
	}
	go func() {
		defer cancel() // ends the program
		for ctx.Err() == nil {
			time.Sleep(10 * time.Second)
			if _, err := api.Extend.Do(ctx, client, api.ExtendArgs{Name: job.Name, Lease: job.Lease}); errors.Is(err, api.ErrLeaseLost) {
				return
			}
		}
	}()
	program := exec.CommandContext(ctx, command[0], command[1:]...)
	program.Stdin, program.Stderr = strings.NewReader(job.Input), os.Stderr
	output, err := program.Output()
	if err == nil {
		_, err = api.Finish.Do(context.WithoutCancel(ctx), client, api.FinishArgs{Name: job.Name, Lease: job.Lease, Output: string(output)})
	}
	return err
}
