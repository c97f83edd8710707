package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesostls"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/tlsfiles"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/zookeeper/zkmaster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/zookeeper/zkmigrate"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// migrateMesosFlags say how migrate reaches the Mesos master.
type migrateMesosFlags struct {
	master     string
	properties cli.PropertyFlags
}

func (f *migrateMesosFlags) register(fl *pflag.FlagSet) {
	fl.StringVar(&f.master, "mesos", "", "Mesos master, as for serve --master, or http://PRINCIPAL:SECRET@HOST:PORT; the command asks it "+
		"whether the old dispatcher is still connected, and for its principal, role and user")
	fl.StringVar(&f.properties.File, "properties-file", "", "file with the credentials for --mesos, as for serve; "+
		"or set $SPARK_MESOS_PRINCIPAL and $SPARK_MESOS_SECRET or $SPARK_MESOS_SECRET_FILE")
	fl.StringArrayVar(&f.properties.Conf, "conf", nil, "credentials for --mesos as KEY=VALUE: "+
		"spark.mesos.principal, and spark.mesos.secret or spark.mesos.secret.file")
	cli.NeverAValue(fl, "--mesos")
}

// asker returns the function for zkmigrate.Options.Mesos, or nil without --mesos.
func (f *migrateMesosFlags) asker() (func(context.Context, string) (zkmigrate.Framework, error), error) {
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
	// Broken credentials in the environment matter only if the master asks for some.
	credentials, unreadable := f.credentials(inURL)
	if unreadable != nil && (explicit || len(inURL) > 0) {
		return nil, cli.UsageError("--mesos: %v", unreadable)
	}
	return func(ctx context.Context, id string) (zkmigrate.Framework, error) {
		framework, err := askMesos(ctx, master, credentials, id)
		if errors.Is(err, zkmigrate.ErrCredentials) {
			err = errors.Join(fmt.Errorf("%w. Set SPARK_MESOS_PRINCIPAL and SPARK_MESOS_SECRET (or SPARK_MESOS_SECRET_FILE), "+
				"or pass a --properties-file with spark.mesos.principal and spark.mesos.secret", err), unreadable)
		}
		return framework, err
	}, nil
}

// compareWith warns if a node's --master seems to name another Mesos than --mesos. A node that awaits the migration
// does not contact Mesos, so it would notice a typo only afterward.
func (f *migrateMesosFlags) compareWith(configured string) []zkmigrate.Caveat {
	address, _ := cutCredentials(f.master)
	asked, err := mesosutil.ParseMaster(address)
	if err != nil {
		return nil
	}
	used, err := mesosutil.ParseMaster(configured)
	if err != nil || !used.ZooKeeper || !asked.ZooKeeper || used.Path == asked.Path {
		return nil // only paths are comparable: different hosts can lead to the same Mesos
	}
	return []zkmigrate.Caveat{{Kind: "master", Message: fmt.Sprintf("--mesos is %s, but a node's --master is %s, "+
		"so it may not find Mesos; use the old dispatcher's --master on every node", asked, used)}}
}

// credentials finds the credentials as serve does, but those in the URL come first.
func (f *migrateMesosFlags) credentials(inURL map[string]string) (*mesosutil.Credentials, error) {
	conf, _, err := f.properties.Load()
	if err != nil {
		return nil, err
	}
	return mesosutil.CredentialsFrom(conf.With(inURL).Lookup, os.LookupEnv)
}

// masterWithUser matches schemes, user information and hosts. A secret may contain any character, so the last @ ends it.
var masterWithUser = regexp.MustCompile(`(?s)^\s*((?:\w+://)*)(.*)@(.*)$`)

// cutCredentials takes PRINCIPAL[:SECRET]@ out of a master's address, and returns it as properties. In a zk:// URL,
// that part is for ZooKeeper, and stays.
func cutCredentials(master string) (address string, properties map[string]string) {
	parts := masterWithUser.FindStringSubmatch(master)
	if parts == nil || strings.HasSuffix(parts[1], "zk://") {
		return master, nil
	}
	decode := func(text string) string {
		if decoded, err := url.PathUnescape(text); err == nil {
			return decoded
		}
		return text
	}
	principal, secret, hasSecret := strings.Cut(parts[2], ":")
	properties = map[string]string{mesosutil.CredentialsPrincipalKey: decode(principal)}
	if hasSecret {
		properties[mesosutil.CredentialsSecretKey] = decode(secret)
	}
	return parts[1] + parts[3], properties
}

func askMesos(ctx context.Context, m mesosutil.Master, credentials *mesosutil.Credentials, frameworkID string) (zkmigrate.Framework, error) {
	c, scheme, err := mesosHTTP()
	if err != nil {
		return zkmigrate.Framework{}, err
	}
	defer c.CloseIdleConnections()
	if m.Scheme != "" {
		scheme = m.Scheme
	}
	hosts := slices.Clone(m.Hosts)
	for i, h := range hosts {
		hosts[i] = scheme + "://" + h
	}
	if m.ZooKeeper {
		d, err := zkmaster.New(m, zkmaster.Options{HTTPS: scheme == "https"})
		if err != nil {
			return zkmigrate.Framework{}, err
		}
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		if hosts, err = d.Leader(ctx); err != nil {
			return zkmigrate.Framework{}, err
		}
	}
	return zkmigrate.AskMesos(c, credentials, hosts...)(ctx, frameworkID)
}

// mesosHTTP returns a client for Mesos, and the default scheme of masters. Like
// the nodes, it uses libprocess' variables for TLS.
func mesosHTTP() (c *http.Client, scheme string, err error) {
	secure, err := tlsfiles.ForMesos(os.LookupEnv, slog.Default())
	if secure != nil {
		scheme = "https"
	} else {
		scheme = "http"
	}
	transport := &http.Transport{TLSClientConfig: mesostls.Compatible(secure), Proxy: http.ProxyFromEnvironment}
	return &http.Client{Transport: transport}, scheme, err
}
