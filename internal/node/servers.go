package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file sets up the node's HTTP servers, with their ports and certificates, and reports their URLs.

// ErrPortInUse means that another program is listening on one of this node's addresses.
var ErrPortInUse = errors.New("port in use")

// openPorts opens the listeners of the HTTP servers. It returns those that it has opened even if it fails, so that the
// caller can close them.
func (n *Node) openPorts(cfg *Config) (opened []net.Listener, err error) {
	for _, port := range []struct {
		ln       *net.Listener
		addr     string
		flag     string
		optional bool
	}{
		{ln: &n.restLn, addr: cfg.RESTAddr, flag: "--port"},
		{ln: &n.sparkLn, addr: cfg.SparkAddr, flag: "--spark-port", optional: true},
		{ln: &n.webLn, addr: cfg.WebUIAddr, flag: "--webui-port"},
		{ln: &n.pprofLn, addr: cfg.PprofAddr, flag: "--pprof", optional: true},
	} {
		if port.optional && port.addr == "" {
			continue
		}
		if *port.ln, err = cfg.listen(port.addr, port.flag); err != nil {
			return opened, err
		}
		opened = append(opened, *port.ln)
	}
	return opened, nil
}

// listen opens a port. flag is the command-line flag that chooses the port, for the error message.
func (c *Config) listen(addr, flag string) (ln net.Listener, err error) {
	if c.Network != nil {
		ln, err = c.Network.Listen(addr)
	} else {
		ln, err = net.Listen("tcp", addr)
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w: %s: stop the other program or choose another port with %s", ErrPortInUse, addr, flag)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", addr, err)
	}
	return ln, nil
}

// openServers creates the HTTP servers, which run starts later. webTLS is nil if the web UI uses plain HTTP.
func (n *Node) openServers(restCfg rest.Config, conf *launch.DispatcherConf, webTLS *tls.Config) (err error) {
	restCfg.SparkPlugin = sparkplugin.Jar // even without Backends: drivers launched by any leader download it
	restCfg.Agents = n.listAgents
	served := restDispatcher{n.reporting(), n.store}
	restCfg.Admin, restCfg.Uploads = served, n.uploads
	restCfg.Queues = conf.Queues
	restCfg.KillGracePeriod = conf.KillGracePeriod
	restCfg.HistoryServerURL = sparkconf.HistoryServerURL.Get(n.cfg.Spark)
	restCfg.FileModified = n.sandboxes.Modified
	if n.tlsFiles.rest != nil {
		restCfg.GetCertificate = n.tlsFiles.rest.GetCertificate
	}
	if n.rest, err = rest.New(restCfg, served, n.cfg.Logger, n.cfg.Registry); err != nil {
		return err
	}
	pages, err := n.newPages(conf)
	if err != nil {
		return err
	}
	n.web = n.rest.Port(n.webHandler(pages))
	n.web.TLSConfig = webTLS.Clone()
	if n.tlsFiles.web != nil {
		n.web.TLSConfig.GetCertificate = n.tlsFiles.web.GetCertificate
	}
	n.pprof = n.rest.Port(n.pprofHandler())
	return nil
}

func (n *Node) serveWeb() error {
	if n.web.TLSConfig != nil {
		return n.web.ServeTLS(n.webLn, "", "")
	}
	return n.web.Serve(n.webLn)
}

// ignoreClosed returns nil if err only says that a server was shut down.
func ignoreClosed(err error) error {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// RESTURL returns the URL of the REST API, as clients reach it.
func (n *Node) RESTURL() string { return n.publicURL(n.cfg.REST.TLS, n.restLn) }

// SparkURL returns the URL of the dedicated spark-submit port, or "" if there is none.
func (n *Node) SparkURL() string {
	if n.sparkLn == nil {
		return ""
	}
	return n.publicURL(rest.TLSConfig{}, n.sparkLn)
}

// WebURL returns the URL of the web UI.
func (n *Node) WebURL() string { return n.publicURL(n.cfg.WebTLS, n.webLn) }

// PprofURL returns the URL of Go's profiles, or "" without Config.PprofAddr.
func (n *Node) PprofURL() string {
	if n.pprofLn == nil {
		return ""
	}
	return "http://" + n.pprofLn.Addr().String() + "/debug/pprof"
}

// publicURL returns the URL of a listener under Config.PublicHost. The port comes from the listener, because the
// configured one may be 0.
func (n *Node) publicURL(tlsCfg rest.TLSConfig, ln net.Listener) string {
	scheme := "http"
	if tlsCfg.CertFile != "" {
		scheme = "https"
	}
	_, port, err := net.SplitHostPort(ln.Addr().String())
	if err != nil {
		return ""
	}
	return scheme + "://" + net.JoinHostPort(n.cfg.PublicHost, port)
}
