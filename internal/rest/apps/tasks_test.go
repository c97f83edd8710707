package apps

import "github.com/ha-dispatcher/ha-dispatcher/internal/apphost"

// This check is in a test so that the package does not depend on the backends.
var _ taskHost = (*host.Host)(nil)
