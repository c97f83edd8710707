package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// online defines the flags for reaching the cluster. wait is the default of -wait.
func online(set *flag.FlagSet, wait time.Duration, run func(ctx context.Context, c *client, args []string) error) action {
	var a access
	set.StringVar(&a.servers, "server", "", "`URLs` of one or more nodes, separated by commas")
	set.StringVar(&a.tokenFile, "token-file", "", "`file` with a token of the nodes; if it has several, the first is used")
	set.StringVar(&a.caFile, "tls-ca", "", "`file` with the CA of the nodes' certificates (default: those of the system)")
	set.BoolVar(&a.insecure, "insecure", false, "allow plain HTTP to other machines")
	set.DurationVar(&a.wait, "wait", wait, "how long to wait until the cluster is available; for status, until it is healthy")
	timeout := set.Duration("timeout", requestLimit, "how long the whole command may take")
	return func(ctx context.Context, args []string) error {
		if err := cmp.Or(required("server", a.servers), required("token-file", a.tokenFile)); err != nil {
			return err
		}
		if *timeout <= 0 {
			return nodeadmin.Usagef("-timeout must be positive")
		}
		if !isSet(set, "timeout") {
			*timeout = max(*timeout, a.wait)
		}
		c, err := a.client()
		if err != nil {
			return err
		}
		defer c.close()
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM) // so that it cleans up, and reports the outcome
		defer stop()
		ctx, cancel := context.WithTimeout(ctx, *timeout)
		defer cancel()
		return unlessStuck(ctx, func() error { return run(ctx, c, args) })
	}
}

// unlessStuck returns the result of run. It gives up soon after ctx ends, because a pipe can block run for ever.
func unlessStuck(ctx context.Context, run func() error) error {
	const cleanupLimit = 2 * time.Second
	done := make(chan error, 1)
	go func() { done <- run() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(cleanupLimit):
		return unknownOutcome(fmt.Errorf("the command is blocked on a file or a pipe: %w", context.Cause(ctx)))
	}
}

const (
	defaultWait = nodeadmin.ElectionLimit
	// requestLimit is enough to copy a state that fills a machine's memory.
	requestLimit = 10 * time.Minute
)

func (s *session) status(set *flag.FlagSet) action {
	asJSON := set.Bool("json", false, "print JSON")
	return online(set, 0, func(ctx context.Context, c *client, _ []string) error {
		var st *status
		mayPass := func(err error) bool { return st != nil || exitCode(err) == exitUnavailable }
		problem := c.patiently(ctx, mayPass, func() error {
			best, err := c.choose(ctx)
			if err == nil && best.AwaitSecondOpinion(ctx) {
				best, err = c.choose(ctx)
			}
			if ctx.Err() == nil || st == nil { // after the timeout, the previous answer says more
				st = best.Reply
			}
			if st == nil {
				return err
			}
			return st.check()
		})
		if st == nil {
			return problem
		}
		for _, warning := range st.view().Health().Warnings { // not on stdout, where scripts expect one line per member
			fmt.Fprintln(s.messages, "warning:", printable(warning))
		}
		return cmp.Or(s.show(*asJSON, st, st.print), problem)
	})
}

// change defines a verb that sends a request and then prints the members.
func (s *session) change(set *flag.FlagSet, newRequest func(args []string) request) action {
	return online(set, defaultWait, func(ctx context.Context, c *client, args []string) error {
		var st status
		q := newRequest(args)
		q.read = func(r io.Reader) error {
			_ = into(&st)(r) // the change was made, whether or not the rest of the answer arrives
			return nil
		}
		if err := c.call(ctx, q); err != nil {
			return err
		}
		if st.NotReady != "" || st.own() == nil { // it may have removed itself, and the others then know better
			if best, err := c.choose(ctx); err == nil {
				st = *best.Reply
			}
		}
		return printTable(s.out, st.print)
	})
}

func (s *session) join(set *flag.FlagSet) action {
	nonVoter := set.Bool("non-voter", false, "replicate the state to the node, but give it no vote")
	return s.change(set, func(args []string) request {
		return jsonRequest(http.MethodPost, "/cluster/members", memberChange{ID: args[0], Address: args[1], NonVoter: *nonVoter})
	})
}

func (s *session) remove(set *flag.FlagSet) action {
	return s.change(set, func(args []string) request {
		return request{method: http.MethodDelete, path: "/cluster/members/" + url.PathEscape(args[0])}
	})
}

func (s *session) transfer(set *flag.FlagSet) action {
	return s.change(set, func(args []string) request {
		return jsonRequest(http.MethodPost, "/cluster/leader", memberChange{ID: cmp.Or(args...)})
	})
}

const repairAdvice = "fix the program, and then restore a backup from a node that you trust"

func (s *session) verify(set *flag.FlagSet) action {
	asJSON := set.Bool("json", false, "print JSON")
	return online(set, defaultWait, func(ctx context.Context, c *client, _ []string) error {
		var v raftstore.Verification
		if err := c.call(ctx, request{method: http.MethodPost, path: "/cluster/verify", readOnly: true, read: into(&v)}); err != nil {
			return err
		}
		if err := s.show(*asJSON, v, func(w io.Writer) { nodeadmin.PrintVerification(w, v) }); err != nil {
			return err
		}
		if len(v.SkippedFields) > 0 && !*asJSON {
			fmt.Fprintf(s.messages, "These fields were not compared, because the program doesn't set Config.VerifyMarshaled: %s\n",
				printable(strings.Join(v.SkippedFields, ", ")))
		}
		differs, err := nodeadmin.CheckVerification(v, repairAdvice)
		if err != nil && !differs {
			return exitError{exitUnavailable, err}
		}
		return err
	})
}

func (s *session) backup(set *flag.FlagSet) action {
	node := s.stoppedFlags(set)
	fromCluster := online(set, defaultWait, func(ctx context.Context, c *client, args []string) error {
		return node.Save(args[0], func(w io.Writer) error { return c.save(ctx, w) })
	})
	return func(ctx context.Context, args []string) error {
		switch {
		case node.DataDir == "":
			return fromCluster(ctx, args)
		case set.Lookup("server").Value.String() != "":
			return nodeadmin.Usagef("use -server for a running cluster or -data-dir for a stopped node, but not both")
		}
		return node.Backup(args[0])
	}
}

func (s *session) restore(set *flag.FlagSet) action {
	yes := set.Bool("yes", false, "confirm that you want to replace the state")
	discard := set.Bool(nodeadmin.DiscardFlag, false, nodeadmin.DiscardHelp)
	files := s.files()
	set.StringVar(&files.KeyFile, nodeadmin.KeyFileFlag, "", "`file` with the backup's key, if the nodes don't have it")
	return online(set, defaultWait, func(ctx context.Context, c *client, args []string) error {
		if err := nodeadmin.CheckRereadable(args[0]); err != nil {
			return nodeadmin.Usagef("%w", err)
		}
		b, err := files.Open(args[0], files.Verify)
		if err != nil {
			return err
		}
		defer b.Close()
		if !*yes {
			return nodeadmin.Usagef("this replaces the state of the whole cluster, and forgets every command and key since the backup; " +
				"add -yes to continue")
		}
		err = b.Restore(nodeadmin.Target{
			Discard: *discard,
			Save:    func(w io.Writer) error { return c.save(ctx, w) },
			Send: func() (bool, error) {
				err := c.call(ctx, request{method: http.MethodPost, path: "/cluster/restore", body: b.Reader})
				return exitCode(err) == exitFailed, err
			},
		})
		if err != nil {
			return err
		}
		fmt.Fprintln(s.out, "restored")
		return nil
	})
}

func (s *session) dataFormat(set *flag.FlagSet) action {
	return online(set, 0, func(ctx context.Context, c *client, _ []string) error {
		var st *status
		mayPass := func(err error) bool { return st != nil || exitCode(err) == exitUnavailable }
		problem := c.patiently(ctx, mayPass, func() error {
			best, err := c.choose(ctx)
			if ctx.Err() == nil || st == nil { // after the timeout, the previous answer says more
				st = best.Reply
			}
			if st == nil {
				return err
			}
			return st.checkDataFormat()
		})
		if st != nil && st.NotReady == "" {
			fmt.Fprintln(s.out, "data format", max(st.DataFormat, format.DataFormat1))
		}
		return problem
	})
}

func (s *session) reinstate(set *flag.FlagSet) action {
	yes := set.Bool("yes", false, "confirm that this cluster is to replace the other one")
	send := s.change(set, func([]string) request { return request{method: http.MethodPost, path: "/cluster/reinstate"} })
	return func(ctx context.Context, args []string) error {
		if !*yes {
			return nodeadmin.Usagef("this kills the tasks that only the other cluster knows; stop that cluster, and add -yes")
		}
		return send(ctx, args)
	}
}
