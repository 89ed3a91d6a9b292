package volume

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"mezzo/agent/inbox"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/checkpoint"
	"mezzo/internal/inode"
	"mezzo/internal/pause"
)

// Journal connects the persistent volumes with the agent's saved state. Its methods are called on the loop's goroutine.
type Journal interface {
	// SaveVolume adds a record to the next commit. A nil record deletes the one with this ID.
	SaveVolume(id string, record *checkpoint.Volume)
	// AfterCommit calls run once all earlier records are on disk.
	AfterCommit(run func())
	// OrphanedVolumes returns the paths of the volumes that containers of removed frameworks still use.
	OrphanedVolumes() map[string]bool
}

// OrphanProgress is the progress of a launch that waits for such a container.
const OrphanProgress = "Waiting until a task of a removed framework has stopped using the volume"

// orphanInterval is how often a wipe looks whether it still has to wait for one.
const orphanInterval = 500 * time.Millisecond

// Persistent is the part of the loop that manages the directories of persistent volumes. Each CREATE and
// DESTROY takes three steps, and the agent may be killed between any two:
//
//  1. The work is saved, in the same commit as the operation.
//  2. The directory is created, or its data is deleted. A restarted agent repeats this.
//  3. The end of the work is saved.
//
// Launches wait for step 3. Otherwise a task could read a destroyed volume's data, or a repeated wipe
// could delete what the task wrote.
//
// Only the loop's goroutine may call its methods, except Await.
type Persistent struct {
	inbox   *inbox.Inbox
	log     *slog.Logger
	workDir string
	journal Journal

	atStart   resources.Resources   // all resources of the agent, as Recover got them
	converted resources.Resources   // all reservations and volumes
	all       map[string]*directory // by path: volumes with unfinished work, and those that are MOUNT disks
	polling   bool                  // a worker is going to call AwaitOrphans

	backupHasNoWipes bool // the backup on disk is known to list no unfinished wipe
}

// directory is the state of a volume's directory. The first four fields are those of checkpoint.Volume.
type directory struct {
	resource     resources.Resource
	wipe, create bool
	root         inode.Info

	path    string
	inUse   bool          // the wipe waits for a container of a removed framework
	busy    int           // commits and wipes in progress, plus one if inUse is set
	idle    chan struct{} // closed when busy returns to 0
	problem error         // why the last attempt at the work failed; nil if it succeeded
}

func (v *directory) wholeDisk() bool {
	return v.resource.Disk().GetSource().GetType() == v1.Resource_DiskInfo_Source_MOUNT
}

func (v *directory) record() *checkpoint.Volume {
	return &checkpoint.Volume{
		Resource: v.resource.Proto(), Wipe: v.wipe, Create: v.create, RootId: v.root.ID, RootIsMountPoint: v.root.MountPoint,
	}
}

func (v *directory) begin() {
	if v.busy == 0 {
		v.idle = make(chan struct{})
	}
	v.busy++
}

func (v *directory) end() {
	v.busy--
	if v.busy == 0 {
		close(v.idle)
	}
}

// track returns the entry for r's directory, and adds one if necessary.
func (s *Persistent) track(r resources.Resource) *directory {
	path := workdir.Volume(s.workDir, r)
	if s.all[path] == nil {
		s.all[path] = &directory{path: path}
	}
	s.all[path].resource = r
	return s.all[path]
}

// Update records the work that an offer operation causes. The work starts after the next commit. converted has all reservations
// and volumes.
func (s *Persistent) Update(converted, created, destroyed resources.Resources) {
	s.converted = converted
	for r := range destroyed.All() {
		v := s.track(r)
		v.wipe, v.create = true, false
		s.save(v)
	}
	for r := range created.All() {
		v := s.track(r)
		v.create = true
		s.save(v)
	}
	if !destroyed.IsEmpty() {
		s.AwaitOrphans()
	}
	s.journal.AfterCommit(s.backUp)
}

// AwaitOrphans delays the wipes of volumes that containers of removed frameworks still use, and starts the wipes that no longer
// have to wait. It runs again periodically until no wipe is waiting.
func (s *Persistent) AwaitOrphans() {
	used, waits := s.journal.OrphanedVolumes(), false
	for _, v := range s.all {
		was := v.inUse
		v.inUse = v.wipe && used[v.path]
		waits = waits || v.inUse
		if v.inUse && !was {
			v.begin()
		} else if was && !v.inUse {
			v.end()
			s.advance(v)
		}
	}
	if !waits || s.polling {
		return
	}
	s.polling = true
	s.inbox.Go(func() {
		if pause.For(s.inbox.Context(), orphanInterval) == nil {
			s.inbox.PostResult(func() {
				s.polling = false
				s.AwaitOrphans()
			})
		}
	})
}

// Recover restores the saved records, and logs the volumes whose data is missing. resourceList is all of
// the agent's resources. Unfinished work resumes after the next commit.
func (s *Persistent) Recover(resourceList []*v1.Resource, records []*checkpoint.Volume) error {
	total, err := resources.FromProto(resourceList)
	if err != nil {
		return fmt.Errorf("recover volumes: %w", err)
	}
	s.atStart = total
	s.converted = total.Converted()
	offered := map[string]bool{} // the roots of the agent's MOUNT disks
	for r := range total.All() {
		offered[r.Disk().GetSource().GetMount().GetRoot()] = true
	}
	for _, record := range records {
		one, err := resources.FromProto([]*v1.Resource{record.GetResource()})
		if err != nil {
			return fmt.Errorf("recover volumes: %w: %w", err, errs.Corrupt)
		}
		for r := range one.All() {
			v := s.track(r)
			v.wipe, v.create = record.GetWipe(), record.GetCreate()
			v.root = inode.Info{ID: record.GetRootId(), MountPoint: record.GetRootIsMountPoint()}
			if v.wholeDisk() && !offered[v.path] {
				delete(s.all, v.path) // the operator took the disk away; the record waits for its return
			}
		}
	}
	for r := range total.Volumes().All() {
		v := s.track(r)
		if v.create {
			continue
		}
		v.wipe = false // never wipe a volume that exists, whatever a stale record says
		if err := v.check(); err != nil {
			s.log.Error("tasks that use this persistent volume will fail", "volume", r.PersistenceID(), "role", r.ReservedTo(), "err", err)
		}
	}
	for _, v := range s.all {
		s.save(v)
	}
	s.journal.AfterCommit(s.backUp)
	return nil
}

// check returns an error if the volume's data is missing. It updates v.root if the data is on another disk now.
func (v *directory) check() error {
	if !v.wholeDisk() {
		return CheckExists(v.path)
	}
	root, err := checkDisk(v.path, v.root)
	if err == nil {
		v.root = root
	}
	return err
}

// Unwiped returns the paths that still have the data of a destroyed volume.
func (s *Persistent) Unwiped() map[string]bool {
	paths := map[string]bool{}
	for path, v := range s.all {
		if v.wipe {
			paths[path] = true
		}
	}
	return paths
}

func (s *Persistent) backUp() {
	if err := s.SaveBackup(); err != nil {
		s.log.Warn("can't update the backup of reservations and volumes; retrying", "err", err)
	}
}

// save writes v's records, and then continues with its work.
func (s *Persistent) save(v *directory) {
	id := workdir.Volume("", v.resource) // stays the same if the work_dir moves
	var record *checkpoint.Volume
	if v.wipe || v.create || v.wholeDisk() && s.converted.HasVolume(v.resource) {
		record = v.record()
	}
	v.begin()
	s.journal.SaveVolume(id, record)
	s.journal.AfterCommit(func() {
		v.end()
		if record == nil && v.busy == 0 {
			delete(s.all, v.path)
		}
		s.advance(v)
	})
}

// Retry repeats the work that has failed, for example because a disk was not mounted.
func (s *Persistent) Retry() {
	for _, v := range s.all {
		s.advance(v)
	}
	s.journal.AfterCommit(s.backUp)
}

// advance does the next piece of v's work, if there is any and v is not busy.
func (s *Persistent) advance(v *directory) {
	switch {
	case v.busy > 0:
	case v.wipe && v.wholeDisk():
		root := v.root
		v.begin()
		s.inbox.Go(func() {
			err := wipeDisk(s.inbox.Context(), v.path, root)
			s.inbox.PostResult(func() {
				v.end()
				v.wipe = err != nil
				s.finish(v, err)
				s.journal.AfterCommit(s.backUp)
			})
		})
	case v.wipe:
		err := s.remove(v)
		v.wipe = err != nil
		s.finish(v, err)
	case v.create:
		err := s.make(v)
		v.create = err != nil
		s.finish(v, err)
	}
}

// finish records the outcome of a piece of work.
func (s *Persistent) finish(v *directory, err error) {
	if err == nil {
		s.save(v)
	} else if v.problem == nil {
		s.log.Error("can't create or wipe a persistent volume; retrying", "path", v.path, "err", err)
	}
	v.problem = err
}

// remove renames a destroyed volume's directory, and leaves the slow deletion to a worker.
func (s *Persistent) remove(v *directory) error {
	deleteData, err := removePersistent(v.path, v.create /* replace */)
	if err == nil {
		s.inbox.Go(func() {
			if err := deleteData(); err != nil {
				s.log.Warn("can't remove all files of a persistent volume", "err", err)
			}
		})
	}
	return err
}

// make creates a new volume's directory, with the data that its owner has imported for it, or notes which disk the volume is.
func (s *Persistent) make(v *directory) (err error) {
	if err := s.dropFinishedWipes(); err != nil {
		return fmt.Errorf("update the backup of reservations and volumes: %w", err)
	}
	if v.wholeDisk() {
		v.root, err = inode.Stat(v.path)
		return err
	}
	imported := false
	if v.resource.Disk().GetSource() == nil {
		owner := workdir.Owner{Role: v.resource.ReservedTo(), Principal: v.resource.Disk().GetPersistence().GetPrincipal()}
		if imported, err = adoptImport(s.workDir, owner, v.resource.PersistenceID()); err != nil {
			return err
		}
	}
	hasData, err := makePersistent(v.path)
	if hasData && !imported {
		s.log.Warn("a new volume has the data of one with the same role and ID that was never destroyed", "path", v.path)
	}
	return err
}

// Await blocks until no work is left on the volume at path, and checks that a MOUNT disk is there. It
// calls progress if that takes long. Call it from a worker, before the volume is mounted.
func (s *Persistent) Await(ctx context.Context, path string, progress func(string)) error {
	for first := true; ; first = false {
		v, err := inbox.Ask(ctx, s.inbox, func() directory {
			v := s.all[path]
			if v == nil {
				return directory{}
			}
			if first {
				s.advance(v) // the cause of an earlier failure may be gone
			}
			return *v
		})
		switch {
		case err != nil || v.path == "":
			return err
		case v.busy == 0 && v.problem != nil:
			return v.problem
		case v.busy == 0:
			return v.check()
		case v.inUse:
			progress(OrphanProgress)
		case v.wipe && v.wholeDisk():
			progress("Waiting until the disk is wiped")
		}
		select {
		case <-v.idle:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
