package zookeeper_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
)

// If no server responds, Dial returns an error in time.
func ExampleDial() {
	_, err := zookeeper.Dial(context.Background(), zookeeper.Config{Servers: []string{"127.0.0.1:1"}, DialTimeout: 50 * time.Millisecond})
	fmt.Println(errors.Is(err, zookeeper.ErrUnreachable))
	// Output: true
}
