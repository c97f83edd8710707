package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper/zkmigrate"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// migrateMesosFlags are the flags that tell 'migrate' how to reach the Mesos master. The command asks the master
// whether the old dispatcher is still connected, and for its principal, role and user.
type migrateMesosFlags struct {
	master     string            // --mesos
	properties cli.PropertyFlags // used only for the credentials
}

func (f *migrateMesosFlags) register(fl *pflag.FlagSet) {
	fl.StringVar(&f.master, "mesos", "", "Mesos master, as for serve --master, or http://PRINCIPAL:SECRET@HOST:PORT; "+
		"used to check whether the old dispatcher is still connected, and to look up its principal, role and user")
	fl.StringVar(&f.properties.File, "properties-file", "", "file with the credentials for --mesos, as for serve; "+
		"or set $SPARK_MESOS_PRINCIPAL and $SPARK_MESOS_SECRET or $SPARK_MESOS_SECRET_FILE")
	fl.StringArrayVar(&f.properties.Conf, "conf", nil, "credentials for --mesos as KEY=VALUE: "+
		"spark.mesos.principal, and spark.mesos.secret or spark.mesos.secret.file")
}

// frameworkLookup validates the flags, and returns the function for zkmigrate.Options.Mesos, which asks the master
// about a framework. It returns nil without --mesos.
func (f *migrateMesosFlags) frameworkLookup() (func(context.Context, string) (zkmigrate.Framework, error), error) {
	explicit := f.properties.File != "" || len(f.properties.Conf) > 0
	if f.master == "" {
		if explicit {
			return nil, cli.UsageError("--conf and --properties-file only provide the credentials for --mesos, which is missing")
		}
		return nil, nil
	}
	address, inURL := cutCredentials(f.master)
	master, err := mesosutil.ParseMaster(address)
	if err != nil {
		return nil, cli.UsageError("--mesos: %v", err)
	}
	// Broken credentials are an error at once if the command line gives them. If they come from the environment, they
	// matter only if the master asks for credentials.
	credentials, credentialsErr := f.credentials(inURL)
	if credentialsErr != nil && (explicit || len(inURL) > 0) {
		return nil, cli.UsageError("--mesos: %v", credentialsErr)
	}
	return func(ctx context.Context, id string) (zkmigrate.Framework, error) {
		framework, err := askMesos(ctx, master, credentials, id)
		if errors.Is(err, zkmigrate.ErrCredentials) {
			err = errors.Join(fmt.Errorf("%w. Set SPARK_MESOS_PRINCIPAL and SPARK_MESOS_SECRET (or SPARK_MESOS_SECRET_FILE), "+
				"or pass a --properties-file with spark.mesos.principal and spark.mesos.secret", err), credentialsErr)
		}
		return framework, err
	}, nil
}

// masterCaveats returns a caveat if configured, the --master of a node, seems to name another Mesos than --mesos. A
// node that awaits the migration does not contact Mesos, so it would notice a typo only afterward.
func (f *migrateMesosFlags) masterCaveats(configured string) []zkmigrate.Caveat {
	address, _ := cutCredentials(f.master)
	flagMaster, err := mesosutil.ParseMaster(address)
	if err != nil {
		return nil
	}
	nodeMaster, err := mesosutil.ParseMaster(configured)
	if err != nil || !nodeMaster.ZooKeeper || !flagMaster.ZooKeeper || nodeMaster.Path == flagMaster.Path {
		return nil // only ZooKeeper paths are comparable, because different hosts can lead to the same Mesos
	}
	return []zkmigrate.Caveat{{Kind: "master", Message: fmt.Sprintf("--mesos is %s, but a node's --master is %s, "+
		"so it may not find Mesos; use the old dispatcher's --master on every node", flagMaster, nodeMaster)}}
}

// credentials finds the credentials for Mesos as 'serve' does. The properties in inURL, which come from cutCredentials,
// take precedence.
func (f *migrateMesosFlags) credentials(inURL map[string]string) (*mesosutil.Credentials, error) {
	conf, err := f.properties.Load()
	if err != nil {
		return nil, err
	}
	return mesosutil.CredentialsFrom(conf.With(inURL).Lookup, os.LookupEnv)
}

// masterWithUser splits a master's address into its schemes, its user information and the rest. A secret may contain
// any character, so the last @ ends the user information.
var masterWithUser = regexp.MustCompile(`(?s)^\s*((?:\w+://)*)(.*)@(.*)$`)

// cutCredentials removes PRINCIPAL[:SECRET]@ from a master's address, and returns it as Spark properties. It leaves a
// zk:// URL unchanged, because the credentials there are for ZooKeeper.
func cutCredentials(master string) (address string, properties map[string]string) {
	parts := masterWithUser.FindStringSubmatch(master)
	if parts == nil || strings.HasSuffix(parts[1], "zk://") {
		return master, nil
	}
	principal, secret, hasSecret := strings.Cut(parts[2], ":")
	properties = map[string]string{mesosutil.CredentialsPrincipalKey: netutil.DecodePercent(principal)}
	if hasSecret {
		properties[mesosutil.CredentialsSecretKey] = netutil.DecodePercent(secret)
	}
	return parts[1] + parts[3], properties
}

// askMesos asks the master m about a framework. If m is a ZooKeeper URL, it first finds the leading master there.
func askMesos(ctx context.Context, m mesosutil.Master, credentials *mesosutil.Credentials,
	frameworkID string) (zkmigrate.Framework, error) {
	c, scheme, err := newMesosHTTPClient()
	if err != nil {
		return zkmigrate.Framework{}, err
	}
	defer c.CloseIdleConnections()
	scheme = cmp.Or(m.Scheme, scheme)
	hosts := slices.Clone(m.Hosts)
	for i, h := range hosts {
		hosts[i] = scheme + "://" + h
	}
	if m.ZooKeeper {
		detector, err := zookeeper.NewDetector(m, zookeeper.DetectorOptions{HTTPS: scheme == "https"})
		if err != nil {
			return zkmigrate.Framework{}, err
		}
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		if hosts, err = detector.Leader(ctx); err != nil {
			return zkmigrate.Framework{}, err
		}
	}
	return zkmigrate.AskMesos(c, credentials, hosts...)(ctx, frameworkID)
}

// newMesosHTTPClient returns an HTTP client for Mesos, and the scheme for masters whose address has none. Like the nodes, it
// takes its TLS settings from libprocess' environment variables.
func newMesosHTTPClient() (c *http.Client, scheme string, err error) {
	tlsConfig, err := node.MesosTLS(os.LookupEnv, slog.Default())
	if err != nil {
		return nil, "", err
	}
	scheme = "http"
	if tlsConfig != nil {
		scheme = "https"
	}
	transport := &http.Transport{TLSClientConfig: certs.ForMesos(tlsConfig), Proxy: http.ProxyFromEnvironment}
	return &http.Client{Transport: transport}, scheme, nil
}
