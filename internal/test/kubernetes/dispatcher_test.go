//go:build linux

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A cluster accepts submissions only after its first subscription, so Mesos runs at the start.
func TestRealKubernetesLosesNoSubmissionWithoutMesos(t *testing.T) {
	inCluster(t, "cmd/ha-dispatcher", nil, func(c *cluster) {
		a := c.newApp("ha-dispatcher", "tools/release/kubernetes", map[string]string{"operators": "admin:" + operatorToken + "\n"})
		a.step("start")
		a.kubelet.addImage("ha-dispatcher:test", readImage(t, filepath.Join(a.Repository, "tools/release/Dockerfile"), a.Executable))
		mesos, err := localmesos.Start(t.Context(), localmesos.Options{Addr: bridgeIP + ":5050", Simulated: true, WorkDir: a.path("mesos")})
		assert.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, mesos.Close()) })
		a.setTag("test")
		a.edit("ha-dispatcher.conf", `master = .*`, "master = mesos://"+mesos.Addr())
		a.edit("ha-dispatcher.conf", `\z`, "conf = spark.mesos.maxDrivers=100000\n") // the drivers stay in the queue
		a.apply()
		a.awaitRollout(3)
		a.awaitBudget()

		client, url := a.serviceClient("ha-dispatcher-client", 7077)
		var (
			mu           sync.Mutex
			acknowledged []string
		)
		submissions := a.startLoad(func(ctx context.Context, key string) error {
			id, err := submit(ctx, client, url, key)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				acknowledged = append(acknowledged, id)
			}
			return err
		})
		submissions.awaitProgress()

		a.step("stop Mesos")
		mesos.StopMaster()
		for _, p := range a.pods() {
			a.await(p.Metadata.Name+" to miss Mesos", func() bool {
				_, err := a.get(p, 8081, "/readyz", operatorToken)
				return statusOf(err) == http.StatusServiceUnavailable
			})
		}
		submissions.awaitProgress()

		a.step("restart one pod at a time")
		before := a.pods()
		a.kubectl("rollout", "restart", "statefulset/ha-dispatcher")
		a.awaitRollout(3)
		for _, p := range before {
			assert.Equal(t, p.Metadata.Name+" is the old pod", a.pod(p.Metadata.Name).Metadata.UID == p.Metadata.UID, false)
		}
		submissions.awaitProgress()

		a.step("list the drivers")
		submissions.finish()
		var listed []string
		a.await("the list of drivers", func() bool {
			var err error
			listed, err = listDrivers(t.Context(), client, url)
			return err == nil
		})
		slices.Sort(listed)
		slices.Sort(acknowledged)
		assert.Elements(t, "the drivers", listed, acknowledged)
	})
}

// submit submits a driver, and returns its id.
func submit(ctx context.Context, client *http.Client, url, key string) (string, error) {
	header := bearer(operatorToken)
	header.Set("Idempotency-Key", key)
	text, err := send(ctx, client, http.MethodPost, url+"/v1/submissions/create", header, object{
		"action": "CreateSubmissionRequest", "clientSparkVersion": "3.5.0",
		"sparkProperties": object{"spark.app.name": key, "spark.mesos.dispatcher.command": "true"},
	})
	if err != nil {
		return "", err
	}
	var response struct {
		Success               bool
		SubmissionID, Message string
	}
	if err := json.Unmarshal([]byte(text), &response); err != nil {
		return "", err
	}
	if !response.Success {
		return "", errors.New(response.Message)
	}
	return response.SubmissionID, nil
}

// listDrivers returns the ids of all drivers.
func listDrivers(ctx context.Context, client *http.Client, url string) ([]string, error) {
	var ids []string
	for query := ""; ; {
		text, err := send(ctx, client, http.MethodGet, url+"/v1/drivers"+query, bearer(operatorToken), nil)
		if err != nil {
			return nil, err
		}
		var page struct {
			Drivers    []struct{ ID string }
			NextCursor string
		}
		if err := json.Unmarshal([]byte(text), &page); err != nil {
			return nil, err
		}
		for _, driver := range page.Drivers {
			ids = append(ids, driver.ID)
		}
		if page.NextCursor == "" {
			return ids, nil
		}
		query = "?cursor=" + page.NextCursor
	}
}
