package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/dockerrun"
	"mezzo/agent/launch"
	"mezzo/agent/sandbox"
	"mezzo/agent/task"
	"mezzo/agent/workdir"
	"mezzo/api/backup"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/internal/tarball"
	"mezzo/resources"
)

// archiveAPI serves backup.VolumePath, which exports and imports volumes.
type archiveAPI struct{ *Server }

func (s archiveAPI) serve(w http.ResponseWriter, r *http.Request) {
	v := backup.ParseVolume(r.URL.Query())
	imports := r.Method == http.MethodPut
	if !s.Guard.Allow(w, r, access.VolumeArchive(v.Role, v.Principal, imports && v.Persistent)...) {
		return
	}
	if !imports && r.Method != http.MethodGet {
		w.Header().Set("Allow", "GET, PUT")
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting GET or PUT, not %.20s", r.Method)
		return
	}
	// Each transfer takes a CPU, so a caller gets one at a time.
	caller := guard.Caller(r.Context()).Owner()
	if _, busy := s.transfers.LoadOrStore(caller, true); busy {
		s.fail(w, r, fmt.Errorf("another export or import of yours is under way on this agent; wait for it: %w", errs.Exhausted))
		return
	}
	defer s.transfers.Delete(caller)
	err := cmp.Or(resources.ValidateRole(v.Role), checkVolumeName(v))
	if err == nil && imports {
		err = s.importVolume(w, r, v)
	} else if err == nil {
		err = s.exportVolume(w, r, v)
	}
	if err != nil {
		s.fail(w, r, err)
	}
}

func checkVolumeName(v backup.Volume) error {
	if !v.Persistent {
		return dockerrun.CheckVolumeName(v.Name)
	}
	if v.Name == "" || len(v.Name) > 255 || strings.HasPrefix(v.Name, ".") || strings.ContainsAny(v.Name, "/\x00") {
		return fmt.Errorf("%.60q is not the name of a volume: %w", v.Name, errs.Invalid)
	}
	return nil
}

func describeVolume(v backup.Volume) string {
	return fmt.Sprintf("volume %q of role %.200q and principal %.200q", v.Name, v.Role, v.Principal)
}

// findVolume returns the directory of a volume, and the tasks and executors that use it.
//
// Errors: errs.NotFound.
func (s archiveAPI) findVolume(snap *Snapshot, v backup.Volume) (dir string, users []string, err error) {
	if !v.Persistent {
		owner := workdir.Owner{Role: v.Role, Principal: v.Principal}
		dir = launch.NamedPath(workdir.NamedVolumesDir(s.WorkDir, owner), v.Name)
		users = snap.namedInUse()[namedVolume{owner, v.Name}]
	} else if r, ok := persistentIn(snap.Agent.GetResources(), v); ok && r.Disk().GetPersistence().GetPrincipal() == v.Principal {
		dir, users = workdir.Volume(s.WorkDir, r), persistentUsers(snap, v)
	}
	if dir == "" || snap.Unwiped[dir] || sandbox.CheckVolume(dir) != nil {
		return "", nil, fmt.Errorf("this agent has no data of %s; `mezzo volumes` lists the volumes: %w", describeVolume(v), errs.NotFound)
	}
	return dir, users, nil
}

// persistentIn returns the persistent volume with the role and the name of v.
func persistentIn(list []*v1.Resource, v backup.Volume) (resources.Resource, bool) {
	all, _ := resources.FromProto(list) // the agent has checked them
	for r := range all.Volumes().All() {
		if r.PersistenceID() == v.Name && r.ReservedTo() == v.Role {
			return r, true
		}
	}
	return resources.Resource{}, false
}

func persistentUsers(snap *Snapshot, v backup.Volume) (users []string) {
	for _, f := range snap.allFrameworks() {
		for _, t := range f.Tasks {
			if _, ok := persistentIn(t.Info.GetResources(), v); ok && t.State != task.Done {
				users = append(users, t.Info.GetTaskId().GetValue())
			}
		}
		for _, x := range f.Executors {
			if _, ok := persistentIn(x.Info.GetResources(), v); ok && x.Exists {
				users = append(users, x.Info.GetExecutorId().GetValue())
			}
		}
	}
	slices.Sort(users)
	return users
}

// exportVolume answers with the archive of a volume. It returns an error only before the answer begins.
func (s archiveAPI) exportVolume(w http.ResponseWriter, r *http.Request, v backup.Volume) error {
	snap, err := s.Snapshot(r.Context())
	if err != nil {
		return err
	}
	dir, users, err := s.findVolume(snap, v)
	if err != nil {
		return err
	}
	if len(users) > 0 && !v.Live {
		return fmt.Errorf("volume %q is used by %s, and the copy of a running database is usually broken: stop it, or add --live: %w",
			v.Name, strings.Join(users, ", "), errs.Conflict)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	s.Guard.AuditChange(r, "exported "+describeVolume(v))
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its expiry would cancel the request
	w.Header().Set("Content-Type", "application/gzip")
	w.Header().Set("Cache-Control", "no-store")
	if err := tarball.PackVolume(untilDone{r, w}, root, v.Live); err != nil {
		s.Log.Warn("a volume was not exported", "volume", v.Name, "role", v.Role, "principal", v.Principal, "err", err)
	}
	return nil
}

// untilDone is a writer that fails once a request is cancelled, as when its login ends.
type untilDone struct {
	request *http.Request
	out     io.Writer
}

func (u untilDone) Write(p []byte) (int, error) {
	if err := u.request.Context().Err(); err != nil {
		return 0, err
	}
	return u.out.Write(p)
}

// importVolume creates a volume from the archive in a request.
func (s archiveAPI) importVolume(w http.ResponseWriter, r *http.Request, v backup.Volume) (err error) {
	fill := func(dir string) error {
		return tarball.UnpackVolume(steadyBody{r, http.NewResponseController(w)}, dir, s.ImportHeadroom)
	}
	if v.Persistent {
		err = s.importPersistent(r, v, fill)
	} else {
		ownerDir := workdir.NamedVolumesDir(s.WorkDir, workdir.Owner{Role: v.Role, Principal: v.Principal})
		err = sandbox.ImportNamed(s.WorkDir, ownerDir, v.Name, 0 /* fill has checked the space */, fill)
	}
	if err == nil {
		s.Guard.AuditChange(r, "imported "+describeVolume(v))
	}
	return err
}

// importPersistent puts data where the persistent volume v will be once it is created on the default disk.
func (s archiveAPI) importPersistent(r *http.Request, v backup.Volume, fill func(string) error) error {
	snap, err := s.Snapshot(r.Context())
	if err != nil {
		return err
	}
	path := workdir.DefaultVolume(s.WorkDir, v.Role, v.Name)
	if _, exists := persistentIn(snap.Agent.GetResources(), v); exists || snap.Unwiped[path] {
		return fmt.Errorf("the agent has volume %q, which an import never replaces; remove it first, with `mezzo volumes rm`: %w",
			v.Name, errs.Exists)
	}
	return sandbox.ImportVolume(s.WorkDir, path, fill)
}

// steadyBody reads the body of a request for as long as bytes keep coming.
type steadyBody struct {
	request *http.Request
	control *http.ResponseController
}

func (b steadyBody) Read(p []byte) (int, error) {
	if err := b.request.Context().Err(); err != nil {
		return 0, err
	}
	_ = b.control.SetWriteDeadline(time.Time{}) // each write sets its own
	_ = b.control.SetReadDeadline(time.Now().Add(liveness.StallTimeout))
	n, err := b.request.Body.Read(p)
	if errors.Is(err, io.EOF) {
		_ = b.control.SetReadDeadline(time.Time{})
	}
	return n, err
}
