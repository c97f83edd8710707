//go:build linux

package kubernetes

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// ignored is the type of a field that the stand-in accepts, but does not act on.
type ignored = json.RawMessage

// podSpec has the fields of a pod's spec that the stand-in knows.
type podSpec struct {
	Hostname, Subdomain string
	RestartPolicy       string
	DNSPolicy           string
	Containers          []containerSpec
	Volumes             []volumeSpec
	SecurityContext     struct {
		RunAsUser, RunAsGroup, FSGroup int
		FSGroupChangePolicy            string

		RunAsNonRoot, SeccompProfile ignored
	}

	// The API server turns this into the DeletionGracePeriodSeconds of the metadata.
	TerminationGracePeriodSeconds int

	Affinity, Tolerations, SchedulerName, Priority, PreemptionPolicy                     ignored
	ServiceAccount, ServiceAccountName, AutomountServiceAccountToken, EnableServiceLinks ignored
}

type containerSpec struct {
	Name, Image   string
	Command, Args []string
	Env           []struct {
		Name, Value string
		ValueFrom   *struct {
			FieldRef struct{ APIVersion, FieldPath string }
		}
	}
	Ports []struct {
		Name, Protocol string
		ContainerPort  int
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	StartupProbe, LivenessProbe, ReadinessProbe *probeSpec
	Lifecycle                                   struct {
		PreStop struct{ Sleep struct{ Seconds int } }
	}
	SecurityContext struct {
		ReadOnlyRootFilesystem bool

		// The restricted standard allows only what becomeContainer does anyway.
		AllowPrivilegeEscalation, Capabilities ignored
	}

	Resources, ImagePullPolicy, TerminationMessagePath, TerminationMessagePolicy ignored
}

type probeSpec struct {
	HTTPGet struct {
		Scheme, Path string
		Port         any // a number or a name
	}
	InitialDelaySeconds, PeriodSeconds, TimeoutSeconds, SuccessThreshold, FailureThreshold int
}

type volumeSpec struct {
	Name                  string
	PersistentVolumeClaim *struct{ ClaimName string }
	Secret                *struct {
		SecretName  string
		DefaultMode uint32
	}
	ConfigMap *struct {
		Name        string
		DefaultMode uint32
	}
}

// parseSpec refuses what the stand-in cannot do, so that no part of a manifest goes untested without notice.
func parseSpec(encoded []byte) (podSpec, error) {
	var spec podSpec
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&spec); err != nil {
		return spec, fmt.Errorf("the stand-in for the kubelet does not support this spec: %w", err)
	}
	if len(spec.Containers) != 1 || spec.DNSPolicy != "ClusterFirst" || spec.RestartPolicy == "OnFailure" {
		return spec, errors.New("the stand-in for the kubelet supports only one container, ClusterFirst, and restarts Always or Never")
	}
	return spec, nil
}

// environment returns the container's variables. Each value can refer to the variables before it.
func (c containerSpec) environment(meta metadata, podIP string) (map[string]string, error) {
	fields := map[string]string{"metadata.name": meta.Name, "metadata.namespace": meta.Namespace, "status.podIP": podIP}
	variables := map[string]string{}
	for _, variable := range c.Env {
		if variable.ValueFrom == nil {
			variables[variable.Name] = expand(variable.Value, variables)
			continue
		}
		value, ok := fields[variable.ValueFrom.FieldRef.FieldPath]
		if !ok {
			return nil, fmt.Errorf("the stand-in for the kubelet does not support the field %s", variable.ValueFrom.FieldRef.FieldPath)
		}
		variables[variable.Name] = value
	}
	return variables, nil
}

var reference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// expand replaces $(NAME) by the variable's value, and $$ by $. Like Kubernetes, it keeps a reference to an unknown variable.
func expand(text string, variables map[string]string) string {
	return reference.ReplaceAllStringFunc(text, func(match string) string {
		if match == "$$" {
			return "$"
		}
		if value, ok := variables[match[2:len(match)-1]]; ok {
			return value
		}
		return match
	})
}

// probeURL returns the URL that a probe requests.
func (c containerSpec) probeURL(probe *probeSpec, podIP string) (string, error) {
	port := probe.HTTPGet.Port
	for _, declared := range c.Ports {
		if port == declared.Name {
			port = declared.ContainerPort
		}
	}
	if name, ok := port.(string); ok {
		return "", fmt.Errorf("a probe uses the port %q, which the container does not declare", name)
	}
	return fmt.Sprintf("%s://%s:%v%s", strings.ToLower(probe.HTTPGet.Scheme), podIP, port, probe.HTTPGet.Path), nil
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
