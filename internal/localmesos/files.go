package localmesos

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path"
	"path/filepath"
	"strconv"
	"strings"
)

// This file lets clients read sandboxes, through both of Mesos' interfaces: the /files endpoints and the agent's
// operator API. All access goes through Mesos.files, so nothing outside the work directory can be read.

// maxReadLength is the most bytes that one read returns: 16 pages, as in Mesos.
const maxReadLength = 16 * 4096

// sizeOnly is the offset with which a client asks for a file's size instead of its data.
const sizeOnly = -1

// resolvePath converts the path in a request to one relative to the work directory. The path is either absolute, or
// Mesos' virtual /frameworks/F/executors/E/runs/R/…. A virtual path does not name its agent, so resolvePath takes the
// first agent that has the file.
func (m *Mesos) resolvePath(p string) (string, error) {
	if p == "" {
		return "", httpError{http.StatusBadRequest, "Expecting 'path=value' in query.\n"}
	}
	if rel, err := filepath.Rel(m.workDir, path.Clean(p)); err == nil && filepath.IsLocal(rel) {
		return rel, nil
	}
	if rest, ok := strings.CutPrefix(path.Clean("/"+p), "/frameworks/"); ok {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, a := range m.agents {
			rel := path.Join("slaves", a.id, "frameworks", rest)
			if _, err := m.files.Stat(rel); err == nil {
				return rel, nil
			}
		}
	}
	return "", httpError{http.StatusNotFound, ""}
}

// writeFileError responds to a request for a file that could not be read.
func writeFileError(w http.ResponseWriter, err error) {
	var httpErr httpError
	switch {
	case errors.As(err, &httpErr):
		writeText(w, httpErr.status, httpErr.text)
	case errors.Is(err, fs.ErrNotExist):
		writeText(w, http.StatusNotFound, "")
	default:
		writeText(w, http.StatusBadRequest, "Cannot read that path.\n")
	}
}

// readFile serves GET /files/read, which responds with {"data": …, "offset": …}. An offset of -1, the default, requests
// only the file's size, which is returned as the offset.
func (m *Mesos) readFile(w http.ResponseWriter, r *http.Request) {
	offset, offsetErr := queryInt(r, "offset", sizeOnly)
	length, lengthErr := queryInt(r, "length", maxReadLength)
	err := cmp.Or(offsetErr, lengthErr)
	var data []byte
	var size int64
	if err == nil {
		data, size, err = m.fileContent(r.URL.Query().Get("path"), offset, length)
	}
	if err != nil {
		writeFileError(w, err)
		return
	}
	if offset == sizeOnly {
		offset = size
	}
	writeJSON(w, object{"data": string(data), "offset": offset})
}

// agentAPI serves READ_FILE and LIST_FILES of an agent's operator API, in JSON only.
func (m *Mesos) agentAPI(w http.ResponseWriter, r *http.Request) {
	a := m.agentFromPath(r)
	if a == nil {
		http.NotFound(w, r)
		return
	}
	if m.agentPhase(a) == agentDown {
		panic(http.ErrAbortHandler) // there is no process that could respond
	}
	call := struct {
		Type     string
		ReadFile struct {
			Path   string
			Offset int64
			Length *int64
		} `json:"read_file"`
		ListFiles struct{ Path string } `json:"list_files"`
	}{}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxCallBytes)).Decode(&call); err != nil {
		writeText(w, http.StatusBadRequest, "Failed to parse body into JSON: "+err.Error())
		return
	}
	if call.Type == "LIST_FILES" {
		list, err := m.listFiles(call.ListFiles.Path, func(path string, info fs.FileInfo) object {
			return object{"path": path, "size": info.Size(), "mtime": object{"nanoseconds": info.ModTime().UnixNano()}}
		})
		if err != nil {
			writeFileError(w, err)
			return
		}
		writeJSON(w, object{"type": call.Type, "list_files": object{"file_infos": list}})
		return
	}
	if call.Type != "READ_FILE" {
		writeText(w, http.StatusNotImplemented, "The embedded Mesos only supports READ_FILE and LIST_FILES here")
		return
	}
	length := *cmp.Or(call.ReadFile.Length, new(int64(maxReadLength)))
	data, size, err := m.fileContent(call.ReadFile.Path, max(0, call.ReadFile.Offset), length)
	if err != nil {
		writeFileError(w, err)
		return
	}
	writeJSON(w, object{"type": call.Type, "read_file": object{"size": size, "data": data}})
}

// fileContent returns up to length bytes of a file from offset on, and the size of the whole file. It returns no data
// if offset is sizeOnly. A negative or excessive length means maxReadLength.
func (m *Mesos) fileContent(requestPath string, offset, length int64) (data []byte, size int64, err error) {
	rel, err := m.resolvePath(requestPath)
	if err != nil {
		return nil, 0, err
	}
	f, err := m.files.Open(rel)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	if info.IsDir() {
		return nil, 0, httpError{http.StatusBadRequest, "Cannot read from a directory.\n"}
	}
	if offset == sizeOnly || offset >= info.Size() {
		return []byte{}, info.Size(), nil
	}
	if length < 0 || length > maxReadLength {
		length = maxReadLength
	}
	data = make([]byte, length)
	n, err := f.ReadAt(data, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], info.Size(), err
}

// queryInt returns the value of a query parameter, which must be -1 or more, or fallback if the parameter is missing.
func queryInt(r *http.Request, name string, fallback int64) (int64, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < -1 {
		return 0, httpError{http.StatusBadRequest, fmt.Sprintf("Failed to parse %s: '%s' is not a number of -1 or more.\n", name, text)}
	}
	return n, nil
}

// browseFiles serves GET /files/browse, which lists a directory.
func (m *Mesos) browseFiles(w http.ResponseWriter, r *http.Request) {
	list, err := m.listFiles(r.URL.Query().Get("path"), func(path string, info fs.FileInfo) object {
		return object{
			"path": path, "size": info.Size(), "nlink": 1,
			"mode": info.Mode().String(), "mtime": unixSeconds(info.ModTime()), "uid": "", "gid": "",
		}
	})
	if err != nil {
		writeFileError(w, err)
		return
	}
	writeJSON(w, list)
}

// listFiles returns the result of describe for each file in a directory. It passes absolute paths, and skips files that
// have vanished.
func (m *Mesos) listFiles(dir string, describe func(path string, info fs.FileInfo) object) ([]object, error) {
	rel, err := m.resolvePath(dir)
	if err != nil {
		return nil, err
	}
	entries, err := fs.ReadDir(m.files.FS(), filepath.ToSlash(rel))
	list := []object{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			list = append(list, describe(filepath.Join(m.workDir, rel, e.Name()), info))
		}
	}
	return list, err
}

// downloadFile serves GET /files/download, which responds with a whole file.
func (m *Mesos) downloadFile(w http.ResponseWriter, r *http.Request) {
	rel, err := m.resolvePath(r.URL.Query().Get("path"))
	if err != nil {
		writeFileError(w, err)
		return
	}
	http.ServeFileFS(w, r, m.files.FS(), filepath.ToSlash(rel))
}
