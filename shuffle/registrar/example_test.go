//go:build linux && !portable

package registrar_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registrar"
)

// An application stays registered with a shuffle service until its context ends. A backend does this for each agent with an executor.
func Example() {
	cfg, err := shuffle.FromProperties(nil)
	check(err)
	cfg.Addr, cfg.Log = "127.0.0.1:0", slog.New(slog.DiscardHandler)
	service, err := shuffle.New(cfg)
	check(err)
	defer service.Close()
	go func() { _ = service.Serve(context.Background()) }()

	r, err := registrar.FromProperties(map[string]string{"spark.authenticate": "false"}) // the application's properties
	check(err)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- r.Register(ctx, service.Addr().String(), "app-1", 2*time.Minute, 10*time.Second) }()

	for !hasOneApplication(service) {
		select {
		case err := <-done:
			panic(err)
		case <-time.After(10 * time.Millisecond):
		}
	}
	fmt.Println("registered")
	stop()
	fmt.Println("canceled:", errors.Is(<-done, context.Canceled))
	// Output:
	// registered
	// canceled: true
}

func hasOneApplication(service *shuffle.Service) bool {
	metrics := httptest.NewRecorder()
	service.Handler().ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return strings.Contains(metrics.Body.String(), "registered_apps 1\n")
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
