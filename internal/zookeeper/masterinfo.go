package zookeeper

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// The labels with which the names of the masters' nodes start. They tell the encoding of the MasterInfo.
const (
	labelJSON     = "json.info"
	labelProtobuf = "info"
)

// parseName splits the name of a node, such as json.info_0000000012. ok is false if the node is not a master's.
func parseName(name string) (label string, sequence int64, ok bool) {
	at := strings.LastIndexByte(name, '_')
	if at < 0 {
		return "", 0, false
	}
	label = name[:at]
	sequence, err := strconv.ParseInt(name[at+1:], 10, 32)
	return label, sequence, err == nil && (label == labelJSON || label == labelProtobuf)
}

// masterInfo is the part of MasterInfo that contains the master's address.
type masterInfo struct {
	PID      string `json:"pid"` // for example master@192.0.2.1:5050
	Hostname string `json:"hostname"`
	Port     int    `json:"port"`
	Address  struct {
		IP       string `json:"ip"`
		Hostname string `json:"hostname"`
		Port     int    `json:"port"`
	} `json:"address"` // since 0.24
}

// parseMasterInfo decodes the data of a master's node, in the encoding that the node's name tells.
func parseMasterInfo(name string, data []byte) (m masterInfo, err error) {
	label, _, _ := parseName(name)
	if label == labelJSON {
		return m, json.Unmarshal(data, &m)
	}
	var info mesos.MasterInfo
	if err := info.Unmarshal(data); err != nil {
		return m, err
	}
	m.PID = info.GetPID()
	m.Hostname = info.GetHostname()
	m.Port = int(info.GetPort())
	if a := info.GetAddress(); a != nil {
		m.Address.IP, m.Address.Hostname, m.Address.Port = a.GetIP(), a.GetHostname(), int(a.GetPort())
	}
	return m, nil
}

// address returns the host:port of the master that a node describes. For HTTPS, it prefers the host name, which the
// master's certificate is for. Otherwise, it prefers the IP address.
func (d *Detector) address(name string, data []byte) (string, error) {
	m, err := parseMasterInfo(name, data)
	if err != nil {
		return "", fmt.Errorf("its MasterInfo cannot be read: %w", err)
	}
	port := cmp.Or(m.Address.Port, m.Port)
	host := m.Address.IP
	if d.scheme != "" || host == "" {
		host = cmp.Or(m.Address.Hostname, m.Hostname, host)
	}
	// Masters before 0.24 have the IP address as text only in the pid.
	if _, hostPort, found := strings.Cut(m.PID, "@"); found && m.Address.IP == "" && d.scheme == "" {
		if h, p, err := net.SplitHostPort(hostPort); err == nil {
			host = h
			if n, err := strconv.ParseUint(p, 10, 16); err == nil {
				port = int(n)
			}
		}
	}
	if host == "" || port < 1 || port > 65535 {
		return "", errors.New("its MasterInfo has no address")
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}
