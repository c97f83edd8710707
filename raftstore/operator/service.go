package operator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
)

// Service describes a program with a state of type S, for Main.
type Service[S any] struct {
	// Config has the settings that all nodes share, such as MachineName, Version and Conversions. The flags add the rest.
	Config raftstore.Config
	// Kinds has the program's kinds of command. It is required.
	Kinds *raftstore.Kinds[S]
	// Routes are served to clients. So are the Handlers, whose keys are patterns of http.ServeMux.
	Routes   []httpapi.Route
	Handlers map[string]Handler[S]
	// HTTP has the limits of the Routes, and identifies the callers of both them and the Handlers. Without a Caller, a node needs the
	// flag -client-token-file, and a caller's name is that of its bearer token.
	HTTP httpapi.Options
	// MaxConnections is Flags.MaxConnections.
	MaxConnections int
	// Workers run on every node.
	Workers []Worker[S]
}

// Handler is a function for httpapi.Handle that also gets the node. Do and Read block while no majority
// is up, so give them a timeout. Pass their result and error to Respond.
type Handler[S any] = func(w http.ResponseWriter, r *http.Request, node *raftstore.Node[S], caller string)

// Worker runs beside a node, and must return soon after its context ends. If it fails or panics before that, the node stops with
// exit code 1. But it is started again after an error whose HTTPStatus is 503 or 504, such as a timeout or raftstore.ErrKindDisabled.
// An outbox has a method that returns a Worker. For other work of the leader, call node.RunWhileLeader.
type Worker[S any] = func(ctx context.Context, node *raftstore.Node[S]) error

// Main runs a service, and ends the process. If the first argument is "cluster", it runs an admin command; see CLI.Run. Otherwise, it
// runs a node. That parses flag.CommandLine, so the program can define further flags beforehand.
//
// On SIGINT or SIGTERM, running requests get five seconds to finish, and then the workers get as long. The node hands leadership over,
// and saves a snapshot. The exit code is 0 after such a stop, 1 if the node or a worker has failed, and 2 for wrong flags.
func Main[S any](s Service[S]) {
	os.Exit(s.run(context.Background(), filepath.Base(os.Args[0]), flag.CommandLine, os.Args[1:], os.Stdout, os.Stderr))
}

// run is Main, but returns the exit code.
func (s Service[S]) run(ctx context.Context, name string, set *flag.FlagSet, args []string, stdout, stderr io.Writer) int {
	var err error
	switch {
	case s.Kinds == nil:
		err = errors.New("operator: Service.Kinds is required")
	case len(args) > 0 && args[0] == "cluster":
		cli := NewCLI(name+" cluster", s.Config, s.Kinds.Apply)
		cli.Stdout, cli.Stderr = stdout, stderr
		cli.lacksDuties = true
		return cli.Run(ctx, args[1:])
	default:
		err = s.runNode(ctx, name, set, args, stdout)
	}
	if err != nil {
		fmt.Fprintf(stderr, "%s: %v\n", name, err)
	}
	return console.ExitCode(err)
}

// runNode parses the flags of a node, and runs it until it fails or is told to stop.
func (s Service[S]) runNode(ctx context.Context, name string, set *flag.FlagSet, args []string, stdout io.Writer) error {
	flags := NewFlags(set).WithBackups().WithMetricsToken()
	flags.MaxConnections = s.MaxConnections
	if s.HTTP.Caller == nil && len(s.Routes)+len(s.Handlers) > 0 {
		s.HTTP.Caller = flags.withClientTokens()
	}
	set.Init(name, flag.ContinueOnError)
	set.SetOutput(io.Discard)
	switch err := set.Parse(args); {
	case errors.Is(err, flag.ErrHelp), set.Arg(0) == "help":
		fmt.Fprintf(stdout, "Usage: %s [flags]\n       %[1]s cluster COMMAND [flags]\n\n", name)
		fmt.Fprintf(stdout, "The first form runs a node. '%s cluster help' lists the admin commands.\n\n", name)
		set.SetOutput(stdout)
		set.PrintDefaults()
		return nil
	case err != nil:
		return console.Usagef("%w; see '%s -h'", err, name)
	case set.NArg() > 0:
		return console.Usagef("%q is not a flag; admin commands start with '%s cluster', and '%[2]s -h' lists the flags", set.Arg(0), name)
	}
	cfg, err := flags.Config(s.Config)
	if err != nil {
		return console.WithExitCode(console.ExitUsage, err)
	}
	// Serve opens the port only after the start, in which a node may already found a cluster.
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", flags.httpAddr)
	if err != nil {
		return fmt.Errorf("-http-addr: %w", err)
	}
	_ = listener.Close() // it has served nothing
	if flags.tokenFile == "" {
		flags.logger().Warn("operator: without -token-file, this node refuses all admin commands")
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // so that a second signal ends the process at once
	node, err := raftstore.Replicate(ctx, cfg, s.Kinds.Apply)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	if err != nil {
		return err
	}
	err = s.serve(ctx, flags, node)
	if closeErr := node.Close(context.WithoutCancel(ctx)); !errors.Is(err, closeErr) { // both report the failure of a node
		err = errors.Join(err, closeErr)
	}
	return err
}

// serve runs the HTTP server and the workers until ctx ends, or one of them fails.
func (s Service[S]) serve(ctx context.Context, flags *Flags, node *raftstore.Node[S]) error {
	api, err := s.newAPI(node)
	if err != nil {
		return err
	}
	serving, stopServing := context.WithCancel(ctx)
	defer stopServing()
	// Requests may wait for the workers, so these stop last.
	working, stopWorking := context.WithCancel(context.WithoutCancel(ctx))
	failures := make(chan error, len(s.Workers))
	var workers sync.WaitGroup
	for i, work := range s.Workers {
		workers.Go(func() {
			if err := runWorker(working, work, node, flags.logger()); err != nil && working.Err() == nil && node.Err() == nil {
				failures <- fmt.Errorf("worker %d has failed: %w", i+1, err)
				stopServing()
			}
		})
	}
	err = flags.Serve(serving, node.Store, api)
	stopWorking()
	stopped := make(chan struct{})
	go func() {
		workers.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-time.After(drainTimeout):
		flags.logger().Warn("operator: stopping although a worker still runs; it must return when its context ends")
	}
	for len(failures) > 0 {
		err = errors.Join(err, <-failures)
	}
	return err
}

// runWorker starts a worker again for as long as it fails only because the cluster cannot serve it. Every node runs the worker, so all
// would stop at once, and could not be told to enable a kind, for example. It turns a panic into an error, so that the node still
// hands over and saves its snapshot.
func runWorker[S any](ctx context.Context, work Worker[S], node *raftstore.Node[S], log *slog.Logger) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("it panicked: %v\n%s", cause, debug.Stack())
		}
	}()
	backoff := retry.Exponential{Min: 100 * time.Millisecond, Max: 10 * time.Second}
	for {
		err = work(ctx, node)
		if status := HTTPStatus(err); ctx.Err() != nil || (status != http.StatusServiceUnavailable && status != http.StatusGatewayTimeout) {
			return err
		}
		log.Warn("operator: starting a worker again after a pause", "err", err)
		if !backoff.Wait(ctx) {
			return err
		}
	}
}

// newAPI returns the handler for the service's clients, or nil if it has none.
func (s Service[S]) newAPI(node *raftstore.Node[S]) (http.Handler, error) {
	routes := slices.Clone(s.Routes)
	for pattern, handle := range s.Handlers {
		routes = append(routes, httpapi.Handle(pattern, func(w http.ResponseWriter, r *http.Request, caller string) {
			handle(w, r, node, caller)
		}))
	}
	if len(routes) == 0 {
		return nil, nil
	}
	for _, r := range routes {
		if path := r.Path(); slices.Contains(routePrefixes, path) || strings.HasPrefix(path+"/", "/cluster/") {
			return nil, fmt.Errorf("operator: the path %s belongs to the operators; give the route another name", path)
		}
	}
	return httpapi.NewHandler(node, s.HTTP, routes...)
}
