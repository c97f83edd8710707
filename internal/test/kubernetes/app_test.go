//go:build linux

package kubernetes

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const operatorToken = "the-token-of-an-operator"

// app is a copy of a directory of manifests, whose StatefulSet, headless Service and disruption budget are all called name.
type app struct {
	*cluster
	name string
}

// newApp copies the manifests, and creates the Secrets that they need.
func (c *cluster) newApp(name, manifests string, tokens map[string]string) *app {
	assert.NoError(c.t, os.CopyFS(c.path("manifests"), os.DirFS(filepath.Join(c.Repository, manifests))))
	certificate := c.authority.issue("*."+name+"."+namespace+".svc", name+"-client."+namespace+".svc", "localhost")
	secrets := "/api/v1/namespaces/" + namespace + "/secrets"
	c.create(secrets, object{"metadata": object{"name": name + "-tls"}, "type": "kubernetes.io/tls", "stringData": certificate})
	c.create(secrets, object{"metadata": object{"name": name + "-tokens"}, "stringData": tokens})
	return &app{cluster: c, name: name}
}

// edit replaces the only match of a pattern in one of the manifests.
func (a *app) edit(file, pattern, replacement string) {
	a.t.Helper()
	name := filepath.Join("manifests", file)
	text := string(assert.Must(os.ReadFile(a.path(name))))
	expression := regexp.MustCompile(pattern)
	assert.Equal(a.t, "matches of "+pattern+" in "+file, len(expression.FindAllString(text, -1)), 1)
	a.write(name, expression.ReplaceAllLiteralString(text, replacement))
}

func (a *app) setTag(tag string) {
	a.t.Helper()
	a.edit("kustomization.yaml", `newTag: .*`, fmt.Sprintf("newTag: %q", tag))
}

func (a *app) apply() {
	a.t.Helper()
	a.kubectl("apply", "-k", "manifests")
}

func (a *app) podName(ordinal int) string { return fmt.Sprint(a.name, "-", ordinal) }

// host returns the host name of a pod, which is also its node id.
func (a *app) host(ordinal int) string {
	return a.podName(ordinal) + "." + a.name + "." + namespace + ".svc"
}

func (a *app) pods() []pod {
	a.t.Helper()
	var pods list[pod]
	assert.NoError(a.t, a.api.get(a.t.Context(), "/api/v1/namespaces/"+namespace+"/pods", &pods))
	return pods.Items
}

// pod returns the pod of that name, or the zero value if there is none.
func (a *app) pod(name string) pod {
	a.t.Helper()
	pods := a.pods()
	if i := slices.IndexFunc(pods, func(p pod) bool { return p.Metadata.Name == name }); i >= 0 {
		return pods[i]
	}
	return pod{}
}

// get requests a path from one pod, under its own host name.
func (a *app) get(p pod, port int, path, token string) (string, error) {
	client := a.clientVia(func(context.Context) (string, error) { return fmt.Sprint(p.Status.PodIP, ":", port), nil })
	url := fmt.Sprintf("https://%s.%s.%s.svc:%d%s", p.Metadata.Name, a.name, namespace, port, path)
	return send(a.t.Context(), client, http.MethodGet, url, bearer(token), nil)
}

// awaitRollout waits until there are exactly that many pods, and all are ready and up to date. No container may exit on the way.
func (a *app) awaitRollout(replicas int) {
	a.t.Helper()
	a.await(fmt.Sprint(replicas, " ready and updated pods"), func() bool {
		var set struct {
			Metadata struct{ Generation int }
			Status   struct{ ObservedGeneration, UpdatedReplicas int }
		}
		assert.NoError(a.t, a.api.get(a.t.Context(), "/apis/apps/v1/namespaces/"+namespace+"/statefulsets/"+a.name, &set))
		pods := a.pods()
		done := set.Status.ObservedGeneration == set.Metadata.Generation && set.Status.UpdatedReplicas == replicas && len(pods) == replicas
		for _, p := range pods {
			for _, status := range p.Status.ContainerStatuses {
				assert.Equal(a.t, "restarts of "+p.Metadata.Name, status.RestartCount, 0)
			}
			done = done && p.isReady()
		}
		return done
	})
}

// awaitBudget waits until the disruption budget lets exactly one pod be evicted.
func (a *app) awaitBudget() {
	a.t.Helper()
	a.await("a budget of one disruption", func() bool {
		var budget struct {
			Status struct{ DisruptionsAllowed int }
		}
		assert.NoError(a.t, a.api.get(a.t.Context(), "/apis/policy/v1/namespaces/"+namespace+"/poddisruptionbudgets/"+a.name, &budget))
		return budget.Status.DisruptionsAllowed == 1
	})
}
