package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/core/task"
	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/disk/space"
	"mezzo/agent/volume"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/volumes"
	"mezzo/containerizer/dockerrun"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/internal/tenantfs/tarball"
)

// volumeArchive serves backup.VolumePath, which exports and imports volumes.
func (s *Server) volumeArchive(w http.ResponseWriter, r *http.Request) {
	v := backup.ParseVolume(r.URL.Query())
	imports := r.Method == http.MethodPut
	if !s.Guard.Allow(w, r, access.VolumeArchive(v.Role, v.Principal)...) || imports && !s.allowVolumeChange(w, r, v.Principal, v.Name) {
		return
	}
	if !imports && r.Method != http.MethodGet {
		w.Header().Set("Allow", "GET, PUT")
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting GET or PUT, not %.20s", r.Method)
		return
	}
	// Each transfer takes a CPU, so an account gets one at a time.
	caller := accountIn(r.Context())
	if _, busy := s.transfers.LoadOrStore(caller, true); busy {
		s.fail(w, r, fmt.Errorf("another export or import of yours or of your team is in progress on this agent; wait for it: %w",
			errs.Exhausted))
		return
	}
	defer s.transfers.Delete(caller)
	err := cmp.Or(resources.ValidateRole(v.Role), checkVolumeName(v, imports))
	if err == nil && imports {
		err = s.importVolume(w, r, v)
	} else if err == nil {
		err = s.exportVolume(w, r, v)
	}
	if err != nil {
		s.fail(w, r, err)
	}
}

func checkVolumeName(v backup.Volume, imports bool) error {
	if !v.Persistent && !imports {
		v.Name, _, _ = volumes.ParseAside(v.Name)
	}
	if !v.Persistent {
		return dockerrun.CheckVolumeName(v.Name)
	}
	if v.Name == "" || len(v.Name) > 255 || strings.HasPrefix(v.Name, ".") || strings.ContainsAny(v.Name, "/\x00") {
		return fmt.Errorf("%.60q is not the name of a volume: %w", v.Name, errs.Invalid)
	}
	return nil
}

func describeVolume(v backup.Volume) string {
	if team := teams.Of(v.Principal); team == v.Role {
		return fmt.Sprintf("volume %q of team %.200s", v.Name, team)
	}
	return fmt.Sprintf("volume %q of role %.200q and principal %.200q", v.Name, v.Role, v.Principal)
}

// findVolume returns the directory of a volume, and the tasks and executors that use it.
//
// Errors: errs.NotFound.
func (s *Server) findVolume(snap *Snapshot, v backup.Volume) (dir string, users []string, err error) {
	if !v.Persistent {
		owner := workdir.Owner{Role: v.Role, Principal: v.Principal}
		dir = s.Volumes.Named(owner, v.Name).Data()
		users = snap.namedInUse()[namedVolume{owner, v.Name}]
	} else if r, ok := persistentIn(snap.Agent.GetResources(), v); ok && r.Disk().GetPersistence().GetPrincipal() == v.Principal {
		dir, users = workdir.Volume(s.WorkDir, r), snap.persistentUsers(v)
	}
	if dir == "" || snap.Unwiped[dir] || volume.CheckExists(dir) != nil {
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

func (s *Snapshot) persistentUsers(v backup.Volume) (users []string) {
	for _, f := range s.allFrameworks() {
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

// exportable returns the directory of a volume that may be exported now.
//
// Errors: errs.NotFound; errs.Conflict if the volume is in use; those of volume.Persistent.Await.
func (s *Server) exportable(ctx context.Context, v backup.Volume) (dir string, err error) {
	snap, err := s.Snapshot(ctx)
	if err != nil {
		return "", err
	}
	dir, users, err := s.findVolume(snap, v)
	if err != nil {
		return "", err
	}
	if len(users) > 0 && !v.Live {
		return "", fmt.Errorf("volume %q is used by %s, and the copy of a running database is usually broken: stop it, or add --live: %w",
			v.Name, strings.Join(users, ", "), errs.Conflict)
	}
	return dir, s.Volumes.Persistent.Await(ctx, dir, func(string) {})
}

// stillExportable is like exportable, and also checks that the volume is still the directory that root has open.
func (s *Server) stillExportable(ctx context.Context, v backup.Volume, root *os.Root) error {
	dir, err := s.exportable(ctx, v)
	if err != nil && !errors.Is(err, errs.NotFound) {
		return err
	}
	opened, _ := root.Stat(".") // SameFile is false for nil
	now, _ := os.Stat(dir)
	if err != nil || !os.SameFile(opened, now) {
		return fmt.Errorf("volume %q was removed during the export: %w", v.Name, errs.Conflict)
	}
	return nil
}

// exportVolume answers with the archive of a volume. It returns an error only before the answer begins.
func (s *Server) exportVolume(w http.ResponseWriter, r *http.Request, v backup.Volume) error {
	dir, err := s.exportable(r.Context(), v)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	s.auditCall(r, onVolume("export", v))
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its expiry would cancel the request
	w.Header().Set("Content-Type", "application/gzip")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Trailer", backup.ErrorTrailer)
	out := &checkedWriter{to: w, flushed: time.Now(), check: func() error {
		return cmp.Or(r.Context().Err(), s.stillExportable(r.Context(), v, root)) // the context also ends with the login
	}}
	if err = tarball.PackVolume(out, root, v.Live); err == nil {
		err = out.flush()
	}
	if err == nil {
		return nil
	}
	// If the volume has gone to another owner, the error could name that owner's files.
	err = cmp.Or(out.check(), err)
	if !out.begun {
		return err
	}
	s.Log.Warn("a volume was not exported", "volume", v.Name, "role", v.Role, "principal", v.Principal, "err", err)
	if r.Header.Get("TE") != "trailers" {
		panic(http.ErrAbortHandler) // or a client such as curl would report success
	}
	w.Header().Set(backup.ErrorTrailer, url.QueryEscape(errs.Text(err)))
	return nil
}

// A checkedWriter sends what it has after this many bytes, or at the first write after this time.
const (
	checkedBytes    = 4 << 20
	checkedInterval = time.Second
)

// checkedWriter holds data back until a check, made after the data was read, has passed. An export lasts as long as its
// client likes. Meanwhile the volume may be destroyed, and its MOUNT disk may get the files of another tenant.
type checkedWriter struct {
	to      io.Writer
	check   func() error
	buf     []byte
	flushed time.Time // when the last flush ended
	begun   bool      // some data was sent
}

func (c *checkedWriter) Write(p []byte) (int, error) {
	c.buf = append(c.buf, p...)
	if len(c.buf) < checkedBytes && time.Since(c.flushed) < checkedInterval {
		return len(p), nil
	}
	return len(p), c.flush()
}

func (c *checkedWriter) flush() error {
	if err := c.check(); err != nil {
		return err
	}
	c.begun = true
	_, err := c.to.Write(c.buf)
	c.buf, c.flushed = c.buf[:0], time.Now()
	return err
}

// importVolume creates a volume from the archive in a request.
func (s *Server) importVolume(w http.ResponseWriter, r *http.Request, v backup.Volume) error {
	owner, name := workdir.Owner{Role: v.Role, Principal: v.Principal}, v.Name
	if v.Persistent {
		if err := s.checkNewPersistent(r.Context(), v); err != nil {
			return err
		}
		name = backup.ImportName(v.Name)
	}
	request := disk.Request{Purpose: space.ForImport, Dir: workdir.NamedRoot(s.WorkDir)}
	if level := guard.Caller(r.Context()).Level; level == access.Member || level == access.Framework { // an admin may need all of the disk
		request.Principal = v.Principal
	}
	grant, err := s.Disk.Admit(r.Context(), request)
	if err != nil {
		return err
	}
	defer grant.Release()
	err = s.Volumes.Import(r.Context(), owner, name, func(dir string) error {
		s.Disk.PrepareCopy(dir)
		minFree := func() tarball.Cost { return tarball.Cost(grant.MinFree()) }
		return tarball.UnpackVolume(r.Context(), steadyBody{r, http.NewResponseController(w)}, dir, minFree)
	})
	if err == nil {
		s.Guard.AuditLeaderless(r, audit.OK, onVolume("import", v))
	}
	return err
}

// checkNewPersistent returns an error unless a CREATE of the persistent volume v could take over imported data.
func (s *Server) checkNewPersistent(ctx context.Context, v backup.Volume) error {
	snap, err := s.Snapshot(ctx)
	if err != nil {
		return err
	}
	if _, exists := persistentIn(snap.Agent.GetResources(), v); exists {
		return fmt.Errorf("the agent has volume %q, which an import never replaces; remove it first, with `mezzo volumes rm`: %w",
			v.Name, errs.Exists)
	}
	return s.Volumes.CheckAdoptable(v.Role, v.Name)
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
