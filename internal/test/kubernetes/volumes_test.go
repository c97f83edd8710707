//go:build linux

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
)

// findClaims returns the UID of each claim of the pod, by its name. It returns nil while one is missing or being deleted: the scheduler
// does not place such a pod.
func (w *worker) findClaims(ctx context.Context) (map[string]string, error) {
	uids := map[string]string{}
	for _, volume := range w.spec.Volumes {
		if volume.PersistentVolumeClaim == nil {
			continue
		}
		var claim struct{ Metadata metadata }
		err := w.getInNamespace(ctx, "persistentvolumeclaims/"+volume.PersistentVolumeClaim.ClaimName, &claim)
		if statusOf(err) == http.StatusNotFound || claim.Metadata.DeletionTimestamp != "" {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		uids[claim.Metadata.Name] = claim.Metadata.UID
	}
	return uids, nil
}

// prepareVolume returns the directory with the content of a volume.
func (w *worker) prepareVolume(ctx context.Context, volume volumeSpec, claims map[string]string) (string, error) {
	dir := filepath.Join(w.dir, "volumes", volume.Name)
	switch {
	case volume.PersistentVolumeClaim != nil:
		// A new claim of the same name has another UID, and so gets an empty volume.
		dir = filepath.Join(w.kubelet.dir, "claims", claims[volume.PersistentVolumeClaim.ClaimName])
		if err := os.MkdirAll(filepath.Join(dir, "lost+found"), 0o755); err != nil {
			return "", err
		}
		return dir, w.applyFSGroup(dir)
	case volume.Secret != nil:
		var secret struct{ Data map[string][]byte }
		if err := w.getInNamespace(ctx, "secrets/"+volume.Secret.SecretName, &secret); err != nil {
			return "", err
		}
		return dir, project(dir, secret.Data, volume.Secret.DefaultMode, w.spec.SecurityContext.FSGroup)
	case volume.ConfigMap != nil:
		var configMap struct{ Data map[string]string }
		if err := w.getInNamespace(ctx, "configmaps/"+volume.ConfigMap.Name, &configMap); err != nil {
			return "", err
		}
		return dir, project(dir, configMap.Data, volume.ConfigMap.DefaultMode, w.spec.SecurityContext.FSGroup)
	}
	return "", fmt.Errorf("the volume %s has no source", volume.Name)
}

// applyFSGroup lets the pod's fsGroup read and write all files of a volume. Without it, only root can write there.
func (w *worker) applyFSGroup(dir string) error {
	security := w.spec.SecurityContext
	root, err := os.Stat(dir)
	if err != nil || security.FSGroup == 0 {
		return err
	}
	if security.FSGroupChangePolicy == "OnRootMismatch" && int(root.Sys().(*syscall.Stat_t).Gid) == security.FSGroup {
		return nil
	}
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode := info.Mode() | 0o660
		if info.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		return errors.Join(os.Chown(path, -1, security.FSGroup), os.Chmod(path, mode))
	})
}

// project writes the files of a Secret or a ConfigMap as the kubelet does: root owns them, and each name is a link through "..data".
func project[Content string | []byte](dir string, files map[string]Content, mode uint32, fsGroup int) error {
	const version = "..1"
	if fsGroup != 0 {
		mode |= 0o440
	}
	if err := os.MkdirAll(filepath.Join(dir, version), 0o755); err != nil {
		return err
	}
	for name, content := range files {
		path := filepath.Join(dir, version, name)
		err := errors.Join(
			os.WriteFile(path, []byte(content), fs.FileMode(mode)),
			os.Chown(path, 0, fsGroup),
			os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)))
		if err != nil {
			return err
		}
	}
	return os.Symlink(version, filepath.Join(dir, "..data"))
}

func (w *worker) getInNamespace(ctx context.Context, path string, result any) error {
	return w.kubelet.api.get(ctx, "/api/v1/namespaces/"+w.pod.Metadata.Namespace+"/"+path, result)
}
