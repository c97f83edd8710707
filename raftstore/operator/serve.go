package operator

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// drainTimeout is how long running requests may take to end when a node stops.
const drainTimeout = 5 * time.Second

// errNoConfig is returned by the methods of Flags that need the result of Flags.Config.
var errNoConfig = errors.New("operator: call Flags.Config first")

// Serve listens on -http-addr, with TLS if the node has a certificate. It serves the routes of NewHandler, and passes all
// other requests to api, which may be nil and does its own authentication. Meanwhile, it calls Join and SaveBackups.
//
// Serve returns nil when ctx ends or the process gets SIGINT or SIGTERM, and an error if the node fails or cannot
// join. Running requests get five seconds before their contexts end. Close the node afterward, so that it hands leadership over.
func (f *Flags) Serve(ctx context.Context, node *raftstore.Store, api http.Handler) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	server, err := f.newServer(node, api)
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", f.httpAddr)
	if err != nil {
		return fmt.Errorf("operator: -http-addr: %w", err)
	}
	if server.TLSConfig != nil {
		listener = tls.NewListener(listener, server.TLSConfig)
	}
	f.logger().Info("operator: serving", "http", listener.Addr().String(), "tls", server.TLSConfig != nil, "raft", f.config.AdvertiseAddr)
	// Requests must outlive ctx, so that they can finish while the server drains.
	requestCtx, endRequests := context.WithCancel(context.WithoutCancel(ctx))
	defer endRequests()
	server.BaseContext = func(net.Listener) context.Context { return requestCtx }
	failed := make(chan error, 3) // one slot for each goroutine that may send, so that none blocks
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() {
		if err := f.SaveBackups(ctx, node); err != nil {
			failed <- err
		}
	})
	go func() { failed <- server.Serve(listener) }()
	go func() {
		if err := f.Join(ctx, node); err != nil && ctx.Err() == nil {
			failed <- err
		}
	}()
	go f.warnIfSolePeer(ctx, node)
	select {
	case <-ctx.Done():
	case <-node.Failed():
		err = node.Err()
	case err = <-failed:
	}
	stop() // so that a second signal ends the process at once
	f.logger().Info("operator: stopping")
	defer time.AfterFunc(drainTimeout, endRequests).Stop()
	// The extra second lets the handlers respond after their contexts have ended.
	drainCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout+time.Second)
	defer cancel()
	if server.Shutdown(drainCtx) != nil {
		_ = server.Close() // it only reports errors of the listener, which is closed already
	}
	return err
}

// warnIfSolePeer logs a warning once a cluster that this node has bootstrapped alone has other members. If the node
// then lost its data, the same flags could make it bootstrap a second cluster.
func (f *Flags) warnIfSolePeer(ctx context.Context, node *raftstore.Store) {
	for len(f.config.Peers) == 1 && retry.Sleep(ctx, time.Second) {
		if len(node.Status().Members) > 1 {
			f.logger().Warn("operator: -peers lists only this node, so with an empty data directory it may found a second cluster; " +
				"replace -peers with -raft-addr and -join")
			return
		}
	}
}

// newServer returns the HTTP server for Serve, which routes the operator's paths to Handler and all others to api. It
// reloads its certificate when the files change.
func (f *Flags) newServer(node *raftstore.Store, api http.Handler) (*http.Server, error) {
	if f.MaxConnections < 0 {
		return nil, errors.New("operator: Flags.MaxConnections must not be negative")
	}
	handler, err := f.Handler(node)
	if err != nil {
		return nil, err
	}
	routes := http.NewServeMux()
	for _, prefix := range routePrefixes {
		routes.Handle(prefix, handler)
	}
	if api != nil {
		routes.Handle("/", api)
	}
	connections := httplimit.NewConnections(cmp.Or(f.MaxConnections, httplimit.DefaultConnections()))
	server := &http.Server{
		Handler: routes, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute,
		MaxHeaderBytes: httplimit.DefaultHeaderBytes,
		ConnState:      connections.OnStateChange,
		ErrorLog:       slog.NewLogLogger(f.logger().Handler(), slog.LevelWarn),
	}
	server.RegisterOnShutdown(connections.CloseIdle)
	if files := f.config.TLS; files != nil {
		pair, err := textfile.WatchKeyPair(files.CertFile, files.KeyFile, f.logger())
		if err != nil {
			return nil, fmt.Errorf("operator: -tls-cert: %w", err)
		}
		server.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: pair.GetCertificate}
	}
	return server, nil
}

// logger returns the node's logger. Flags.Config must have succeeded.
func (f *Flags) logger() *slog.Logger {
	return cmp.Or(f.config.Logger, slog.Default()).With("node", f.config.NodeID)
}

// Handler returns NewHandler with the settings of the flags, for a program that has its own HTTP server instead of
// Serve. Mount it at "/readyz", "/metrics" and "/cluster/".
func (f *Flags) Handler(node *raftstore.Store) (http.Handler, error) {
	if f.config == nil {
		return nil, errNoConfig
	}
	metrics, _ := f.config.Registerer.(prometheus.Gatherer)
	return NewHandler(node, HandlerConfig{
		TokenFile: f.tokenFile, MetricsTokenFile: f.metricsTokenFile, clientTokens: f.clientTokens, Metrics: metrics, Logger: f.logger(),
	})
}
