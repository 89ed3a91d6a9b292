package httpapi

import (
	"fmt"
	"net/http"
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/workdir"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/audit"
	"mezzo/internal/tenantfs/files"
)

// logPath is the virtual path under which the /files endpoints serve the agent's own log.
const logPath = "/slave/log"

// filesDebug answers /files/debug. It maps each path that the caller can request to the directory or file on disk.
func (s *Server) filesDebug(snap *Snapshot, _ *http.Request) (any, error) {
	all := map[string]string{}
	if s.LogFile != "" {
		all[logPath] = s.LogFile
	}
	for run := range snap.runs() {
		dir := run.Path(s.WorkDir)
		all[dir] = dir
	}
	for _, n := range snap.Nested {
		if n.Dir != "" {
			dir := filepath.Join(s.WorkDir, n.Dir)
			all[dir] = dir
		}
	}
	return all, nil
}

// resolvePath resolves a requested path to a file in a sandbox, or to the agent's log. In a sandbox's path, "latest" can
// replace the container ID to select the executor's newest run. A path with "latest" may also omit the prefix
// WORK_DIR/slaves/AGENT_ID.
//
// Errors: errs.NotFound if the path is not in a sandbox.
func (s *Server) resolvePath(snap *Snapshot, p string) (files.Place, error) {
	clean := path.Clean(p)
	// A snapshot is partial if it was filtered for a caller with limited permissions.
	if clean == logPath && (!snap.partial || snap.mayReadLog) {
		return files.Log(s.LogFile, clean)
	}
	// runs yields the sandboxes that the caller may read: completed ones before live ones, and a
	// task group's before those of its tasks. The last match wins, so "latest" resolves to the
	// newest run, and a task's sandbox is preferred to its group's.
	var found *files.Place
	for run := range snap.runs() {
		if !strings.Contains(clean, string(run.Executor)) { // every path of a run contains this ID, and paths are costly to build
			continue
		}
		root := run.Path(s.WorkDir)
		aliasRun := run
		aliasRun.Container = "latest"
		latestPath := aliasRun.Path(s.WorkDir)
		shortLatestPath := strings.TrimPrefix(latestPath, filepath.Join(s.WorkDir, "slaves", string(run.Agent)))
		for _, name := range []string{root, latestPath, shortLatestPath} {
			if rel, ok := strings.CutPrefix(clean+"/", name+"/"); ok {
				found = &files.Place{Root: root, Rel: path.Clean("./" + rel), Virtual: clean}
			}
		}
	}
	for _, n := range snap.Nested {
		if n.Dir == "" { // cleared if the caller may not read this sandbox
			continue
		}
		root := filepath.Join(s.WorkDir, n.Dir)
		if rel, ok := strings.CutPrefix(clean+"/", root+"/"); ok {
			found = &files.Place{Root: root, Rel: path.Clean("./" + rel), Virtual: clean}
		}
	}
	// The files of a task that the agent has forgotten may still exist. Their owner is unknown, so
	// only a caller that may see everything can read them.
	if found == nil && !snap.partial {
		if root, rel, ok := workdir.SplitRun(s.WorkDir, clean); ok {
			found = &files.Place{Root: root, Rel: rel, Virtual: clean}
		}
	}
	if found == nil {
		return files.Place{}, fmt.Errorf("no sandbox on this agent contains %q: %w", p, errs.NotFound)
	}
	if mounted := snap.throughVolumes(s.WorkDir, *found); !snap.Unwiped[mounted.Root] {
		return mounted, nil
	}
	return *found, nil
}

// resolveQuery calls resolvePath for the query parameter "path".
func (s *Server) resolveQuery(snap *Snapshot, q url.Values) (files.Place, error) {
	p, err := files.PathOf(q)
	if err != nil {
		return files.Place{}, err
	}
	return s.resolvePath(snap, p)
}

// browse answers /files/browse with a directory listing.
func (s *Server) browse(snap *Snapshot, r *http.Request) (any, error) {
	p, err := s.resolveQuery(snap, r.URL.Query())
	if err != nil {
		return nil, err
	}
	return files.Browse(p)
}

// read answers /files/read with a part of a file.
func (s *Server) read(snap *Snapshot, r *http.Request) (any, error) {
	q := r.URL.Query()
	p, err := s.resolveQuery(snap, q)
	if err != nil {
		return nil, err
	}
	return files.ReadPart(p, q)
}

// download answers /files/download with a file, or the requested range of it.
func (s *Server) download(w http.ResponseWriter, r *http.Request) error {
	snap, err := s.visible(r.Context())
	if err != nil {
		return err
	}
	p, err := s.resolveQuery(snap, r.URL.Query())
	if err != nil {
		return err
	}
	s.auditCall(r, audit.Do("cp", "file", p.Virtual).With("direction", "out"))
	return files.Download(w, r, p)
}

// fileInfo converts i to the v1 API's message.
func fileInfo(i files.Info) *v1.FileInfo {
	return &v1.FileInfo{
		Path: &i.Path, Nlink: proto.Int32(int32(i.Nlink)), Size: proto.Uint64(uint64(i.Size)), Mode: &i.Mode, Uid: &i.UID, Gid: &i.GID,
		Mtime: &v1.TimeInfo{Nanoseconds: proto.Int64(i.Modified.UnixNano())},
	}
}
