package backend

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// An executor cannot get the properties for this connection through the connection.
func TestExecutorsGetWhatTheyNeedToReachTheirDriver(t *testing.T) {
	command, err := settingsOf(t, nil,
		"spark.authenticate", "true", "spark.authenticate.secret", "s3cret", "spark.network.crypto.enabled", "true",
		"spark.rpc.askTimeout", "9s", "spark.ssl.rpc.enabled", "true", "spark.ssl.rpc.keyStore", `/a "b"\c`,
		"spark.ssl.rpc.keyStorePassword", "pa55", "spark.ssl.ui.keyPassword", "other", "spark.hadoop.x", "y",
		"spark.executor.extraJavaOptions", "-Da").Command(ExecutorSpec{})
	if err != nil {
		t.Fatal(err)
	}
	options, _ := variable(command, "SPARK_EXECUTOR_OPTS")
	read, err := sparkconf.JavaProperties(options)
	if err != nil || read["spark.ssl.rpc.keyStore"] != `/a "b"\c` {
		t.Errorf("properties in SPARK_EXECUTOR_OPTS = %v, %v, want spark.ssl.rpc.keyStore=%s", read, err, `/a "b"\c`)
	}
	want := "-Dspark.authenticate=true -Dspark.network.crypto.enabled=true -Dspark.rpc.askTimeout=9s -Dspark.ssl.rpc.enabled=true "
	if !strings.HasSuffix(options, " -Da") {
		t.Errorf("the options: got %q, want -Da at their end", options)
	}
	assert.Contains(t, options, want[:len(want)-1])
	assert.NotContains(t, options, "hadoop")
	for name, value := range map[string]string{"_SPARK_AUTH_SECRET": "s3cret", "_SPARK_SSL_RPC_KEY_STORE_PASSWORD": "pa55"} {
		if got, _ := variable(command, name); got != value {
			t.Errorf("%s is %q", name, got)
		}
	}
	for _, secret := range []string{"s3cret", "pa55", "other"} {
		if strings.Contains(options+command.GetValue(), secret) {
			t.Errorf("%s is on the command line", secret)
		}
	}
	if _, given := variable(command, "_SPARK_SSL_RPC_KEY_PASSWORD"); given {
		t.Error("a password that is not set is in the environment")
	}
}

func TestTheInitialExecutorTotalFollowsTheSettings(t *testing.T) {
	for _, c := range []struct {
		conf []string
		want int64
	}{
		{nil, fsm.Unlimited},
		{[]string{"spark.executor.instances", "2"}, 2},
		{[]string{"spark.executor.instances", "2", "spark.dynamicAllocation.enabled", "true"}, 0},
	} {
		if got := settingsOf(t, nil, c.conf...).InitialTotal; got != c.want {
			t.Errorf("%v: %d, want %d", c.conf, got, c.want)
		}
	}
}
