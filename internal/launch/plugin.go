package launch

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// A driver that gets its executors from the nodes needs the Spark plug-in on its class path. The plug-in gets there in
// the first of these ways that is possible:
//
//   - The agent fetches it from DispatcherConf.PluginURI, if that is set.
//   - The command contains the bootstrap, a small jar that downloads the plug-in from any node and verifies its hash.
//   - The command contains the plug-in itself.
//   - The agent fetches it from one node. This is the last resort, because the launch fails if that node is down.

// PluginScheme is the scheme of master URLs for drivers that get executors from the
// nodes, through a plug-in for Spark. Without hosts, such a URL means all nodes.
const PluginScheme = "spark+mesos://"

// PluginPath is the path at which every node serves the plug-in.
const PluginPath = "/spark/ha-dispatcher-spark.jar"

// DriverSecretVariable is the environment variable with the secret that entitles a driver
// to register its application.
const DriverSecretVariable = "HA_DISPATCHER_DRIVER_SECRET"

// UsesPlugin reports whether a driver gets its executors from the nodes.
func (d *DispatcherConf) UsesPlugin(desc *Description) bool {
	return desc.Command == "" && strings.HasPrefix(cmp.Or(desc.Property(KeyDriverMaster), d.DriverMaster), PluginScheme)
}

// UsesAgents reports whether a driver gets executors on the dispatcher's Mesos, from the nodes or from Spark's own backend.
func (d *DispatcherConf) UsesAgents(desc *Description) bool {
	master := cmp.Or(desc.Property(KeyDriverMaster), d.DriverMaster)
	return d.UsesPlugin(desc) || (desc.Command == "" && (master == "" || master == mesosScheme+d.Master))
}

// commandProvidesPlugin reports whether the task's command provides the plug-in, by downloading or containing it,
// so that the driver can start even if a node is down. Otherwise, Mesos fetches it from a single URL.
func (b *builder) commandProvidesPlugin() bool {
	return b.conf.PluginURI == "" && (b.bootstraps() || len(b.conf.Plugin) > 0) && b.conf.UsesPlugin(b.desc)
}

// bootstraps reports whether a command that provides the plug-in downloads it, rather than containing it.
func (b *builder) bootstraps() bool {
	return len(b.conf.Bootstrap) > 0 && len(b.placement.PluginHashes) > 0
}

// pluginURI returns where the agent fetches the plug-in, or "" if it does not.
func (b *builder) pluginURI() string {
	switch {
	case !b.conf.UsesPlugin(b.desc) || b.commandProvidesPlugin():
		return ""
	case b.conf.PluginURI != "" || len(b.placement.Nodes) == 0:
		return b.conf.PluginURI
	}
	// If this node does not respond, the next attempt tries another.
	return b.placement.Nodes[b.placement.Attempt%len(b.placement.Nodes)] + PluginPath
}

// pluginDirectory is the shell variable with the directory to which the command writes the plug-in.
const pluginDirectory = "ha_dispatcher_plugin"

// pluginSetupCommand returns the command that downloads or decodes the plug-in into a file. The user of an image may be unable
// to write to the sandbox, so it falls back to a temporary directory.
func (b *builder) pluginSetupCommand(f sparkForm) string {
	dir, file := "$"+pluginDirectory, b.pluginJar(f)
	var write string
	if b.bootstraps() {
		write = DownloadCommand{
			Jar: b.conf.Bootstrap, Directory: dir, File: file, SparkSubmit: f.executable,
			URLs: b.pluginSources(), Hashes: b.placement.PluginHashes, RetryFor: DownloadRetryFor,
		}.Command()
	} else {
		write = mesosutil.WriteFile(b.conf.Plugin, file)
	}
	return "{ " + pluginDirectory + "=" + f.sandbox + "; [ -w " + dir + " ] || " + pluginDirectory + "=$(mktemp -d); " + write + "; } && "
}

// pluginSources returns the URLs that the bootstrap tries. Other hosts in the driver's master come
// first: agents may reach the nodes only there, for example through a load balancer.
func (b *builder) pluginSources() (urls []string) {
	for host := range strings.SplitSeq(strings.TrimPrefix(b.master(), PluginScheme), ",") {
		host = strings.TrimRight(strings.TrimSpace(host), "/")
		isHost := func(node string) bool { return node == host || strings.HasSuffix(node, "://"+host) }
		known := slices.ContainsFunc(b.placement.Nodes, isHost)
		switch {
		case known || host == "":
		case strings.Contains(host, "://"):
			urls = append(urls, host+PluginPath)
		default:
			urls = append(urls, "http://"+host+PluginPath, "https://"+host+PluginPath)
		}
	}
	for _, node := range b.placement.Nodes {
		urls = append(urls, node+PluginPath)
	}
	return urls
}

// pluginJar returns the plug-in's entry of --jars, as a shell word, or "" if the driver has no plug-in.
func (b *builder) pluginJar(f sparkForm) string {
	if b.commandProvidesPlugin() {
		return "$" + pluginDirectory + "/" + path.Base(PluginPath)
	}
	uri := b.pluginURI()
	if uri == "" {
		return ""
	}
	return f.file(mesosutil.URIFileName(uri))
}

// nodesURL returns the master URL that lists these nodes. It leaves out "http://", but keeps any other scheme.
func nodesURL(nodes []string) string {
	hosts := make([]string, len(nodes))
	for i, n := range nodes {
		hosts[i] = strings.TrimPrefix(n, "http://")
	}
	return PluginScheme + strings.Join(hosts, ",")
}
