package node

import "strings"

// fieldError is an error whose advice names fields of Config instead of the flags of
// "ha-dispatcher serve".
type fieldError struct{ err error }

func (e fieldError) Error() string { return "node: " + fields.Replace(e.err.Error()) }
func (e fieldError) Unwrap() error { return e.err }

var fields = strings.NewReplacer(
	"--rest-cert, --rest-key", "Config.TLS",
	"--webui-cert, --webui-key", "Config.TLS",
	"--rest-client-ca", "Config.TLS.ClientCAFile",
	"--auth-tokens", "Config.Auth.TokenFile",
	"--allow-plain-http", "Config.Auth.AllowPlainHTTP",
	"--allow-unauthenticated", "Config.Auth.AllowUnauthenticated",
	"--port", "Config.RESTAddr",
	"--webui-port", "Config.WebAddr",
	"--spark-port", "Config.SparkAddr",
)
