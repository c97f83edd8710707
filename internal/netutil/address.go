package netutil

import (
	"net"
	"net/netip"
	"strconv"
)

// This file classifies hosts and host:port addresses. It only parses text, and never resolves a name.

// HasPort reports whether addr has the form host:port with a numeric port. The host may be empty.
func HasPort(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	_, portErr := strconv.ParseUint(port, 10, 16)
	return err == nil && portErr == nil
}

// IsUnspecified reports whether host is a wildcard address, such as 0.0.0.0 or ::.
func IsUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsUnspecified()
}

// IsLoopback reports whether host is "localhost" or a loopback IP address.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}
