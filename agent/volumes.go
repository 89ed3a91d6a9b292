package agent

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/inbox"
	"mezzo/agent/sandbox"
	"mezzo/agent/workdir"
	"mezzo/api/checkpoint"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
	"mezzo/internal/inode"
	"mezzo/internal/pause"
)

// volumes is the part of the loop that manages the directories of persistent volumes. Each CREATE and
// DESTROY takes three steps, and the agent may be killed between any two:
//
//  1. The work is saved, in the same commit as the operation.
//  2. The directory is created, or its data is deleted. A restarted agent repeats this.
//  3. The end of the work is saved.
//
// Launches wait for step 3. Otherwise a task could read a destroyed volume's data, or a repeated wipe
// could delete what the task wrote.
type volumes struct {
	*inbox.Inbox
	log     *slog.Logger
	workDir string
	enqueue func(effects []core.Effect) // adds effects to the journal
	core    *core.Core

	converted resources.Resources // all reservations and volumes
	all       map[string]*volume  // by path: volumes with unfinished work, and those that are MOUNT disks
	polling   bool                // a worker is going to call awaitOrphans
}

// volume is the state of a volume's directory. The first four fields are those of checkpoint.Volume.
type volume struct {
	resource     resources.Resource
	wipe, create bool
	root         inode.Info

	path    string
	inUse   bool          // the wipe waits for a container of a removed framework
	busy    int           // commits and wipes in progress, plus one if inUse is set
	idle    chan struct{} // closed when busy returns to 0
	problem error         // why the last attempt at the work failed; nil if it succeeded
}

func (v *volume) wholeDisk() bool {
	return v.resource.Disk().GetSource().GetType() == v1.Resource_DiskInfo_Source_MOUNT
}

func (v *volume) begin() {
	if v.busy == 0 {
		v.idle = make(chan struct{})
	}
	v.busy++
}

func (v *volume) end() {
	v.busy--
	if v.busy == 0 {
		close(v.idle)
	}
}

// track returns the entry for r's directory, and adds one if necessary.
func (s *volumes) track(r resources.Resource) *volume {
	path := workdir.Volume(s.workDir, r)
	if s.all[path] == nil {
		s.all[path] = &volume{path: path}
	}
	s.all[path].resource = r
	return s.all[path]
}

// update records the work that an operation causes. The work starts after the next commit.
func (s *volumes) update(e core.Volumes) {
	s.converted = e.Converted
	for r := range e.Destroyed.All() {
		v := s.track(r)
		v.wipe, v.create = true, false
		s.save(v)
	}
	for r := range e.Created.All() {
		v := s.track(r)
		v.create = true
		s.save(v)
	}
	if !e.Destroyed.IsEmpty() {
		s.awaitOrphans()
	}
	s.enqueue([]core.Effect{afterCommit{run: s.backUp}})
}

// awaitOrphans delays the wipes of volumes that containers of removed frameworks still use, and starts the wipes that no longer
// have to wait. It runs again periodically until no wipe is waiting.
func (s *volumes) awaitOrphans() {
	used, waits := s.core.OrphanedVolumes(s.workDir), false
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
	s.Go(func() {
		if pause.For(s.Context(), retryPause/2) == nil {
			s.PostResult(func() {
				s.polling = false
				s.awaitOrphans()
			})
		}
	})
}

// recover restores the saved records, and logs the volumes whose data is missing. resourceList is all of
// the agent's resources. Unfinished work resumes after the next commit.
func (s *volumes) recover(resourceList []*v1.Resource, records []*checkpoint.Volume) error {
	total, err := resources.FromProto(resourceList)
	if err != nil {
		return fmt.Errorf("recover volumes: %w", err)
	}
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
	s.enqueue([]core.Effect{afterCommit{run: s.backUp}})
	return nil
}

// check returns an error if the volume's data is missing. It updates v.root if the data is on another disk now.
func (v *volume) check() error {
	if !v.wholeDisk() {
		return sandbox.CheckVolume(v.path)
	}
	root, err := sandbox.CheckDisk(v.path, v.root)
	if err == nil {
		v.root = root
	}
	return err
}

// unwiped returns the paths that still have the data of a destroyed volume.
func (s *volumes) unwiped() map[string]bool {
	paths := map[string]bool{}
	for path, v := range s.all {
		if v.wipe {
			paths[path] = true
		}
	}
	return paths
}

func (s *volumes) backUp() {
	if err := saveBackup(s.workDir, s.converted); err != nil {
		s.log.Warn("can't update the backup of reservations and volumes; retrying", "err", err)
	}
}

// save writes v's records, and then continues with its work.
func (s *volumes) save(v *volume) {
	id := workdir.Volume("", v.resource) // stays the same if the work_dir moves
	record := core.Save{Key: core.Key{Kind: core.VolumeRecord, ID: id}}
	if v.wipe || v.create || v.wholeDisk() && s.converted.HasVolume(v.resource) {
		record.Record = &checkpoint.Volume{
			Resource: v.resource.Proto(), Wipe: v.wipe, Create: v.create, RootId: v.root.ID, RootIsMountPoint: v.root.MountPoint,
		}
	}
	v.begin()
	s.enqueue([]core.Effect{record, afterCommit{run: func() {
		v.end()
		if record.Record == nil && v.busy == 0 {
			delete(s.all, v.path)
		}
		s.advance(v)
	}}})
}

// retry repeats the work that has failed, for example because a disk was not mounted.
func (s *volumes) retry() {
	for _, v := range s.all {
		s.advance(v)
	}
	s.enqueue([]core.Effect{afterCommit{run: s.backUp}})
}

// advance does the next piece of v's work, if there is any and v is not busy.
func (s *volumes) advance(v *volume) {
	switch {
	case v.busy > 0:
	case v.wipe && v.wholeDisk():
		root := v.root
		v.begin()
		s.Go(func() {
			err := sandbox.WipeDisk(s.Context(), v.path, root)
			s.PostResult(func() {
				v.end()
				v.wipe = err != nil
				s.finish(v, err)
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
func (s *volumes) finish(v *volume, err error) {
	if err == nil {
		s.save(v)
	} else if v.problem == nil {
		s.log.Error("can't create or wipe a persistent volume; retrying", "path", v.path, "err", err)
	}
	v.problem = err
}

// remove renames a destroyed volume's directory, and leaves the slow deletion to a worker.
func (s *volumes) remove(v *volume) error {
	deleteData, err := sandbox.RemoveVolume(v.path, v.create /* replace */, time.Now())
	if err == nil {
		s.Go(func() {
			if err := deleteData(); err != nil {
				s.log.Warn("can't remove all files of a persistent volume", "err", err)
			}
		})
	}
	return err
}

// make creates a new volume's directory, with the data that its owner has imported for it, or notes which disk the volume is.
func (s *volumes) make(v *volume) (err error) {
	if v.wholeDisk() {
		v.root, err = inode.Stat(v.path)
		return err
	}
	imported := false
	if v.resource.Disk().GetSource() == nil {
		owner := workdir.Owner{Role: v.resource.ReservedTo(), Principal: v.resource.Disk().GetPersistence().GetPrincipal()}
		if imported, err = sandbox.AdoptImport(s.workDir, owner, v.resource.PersistenceID()); err != nil {
			return err
		}
	}
	hasData, err := sandbox.MakeVolume(v.path)
	if hasData && !imported {
		s.log.Warn("a new volume has the data of one with the same role and ID that was never destroyed", "path", v.path)
	}
	return err
}

// await blocks until no work is left on the volume at path, and checks that a MOUNT disk is there. It
// calls progress if that takes long. Call it from a worker, before the volume is mounted.
func (s *volumes) await(ctx context.Context, path string, progress func(string)) error {
	for first := true; ; first = false {
		v, err := inbox.Ask(ctx, s.Inbox, func() volume {
			v := s.all[path]
			if v == nil {
				return volume{}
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
			progress(orphanProgress)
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
