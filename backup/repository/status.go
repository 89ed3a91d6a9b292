package repository

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/repository"
	"mezzo/api/readable"
)

// Status returns the settings with their warnings, or nil if they can't be read. It is cheap, because it uses what the
// schedule has found out about the agents a few seconds ago.
func (s *Server) Status() *api.Status {
	all, err := s.read()
	if err != nil {
		return nil // Run reports it
	}
	return new(all.status(time.Now(), *cmp.Or(s.seen.Load(), &situation{isLocal: s.deps.IsLocal})))
}

// good returns the backups that were read back, the newest first.
func (s *settings) good() (all []backup) {
	for _, b := range slices.Backward(s.Backups) {
		if b.Bytes > 0 {
			all = append(all, b)
		}
	}
	return all
}

// where returns how an operator finds the file of a backup.
func (b backup) where() string {
	if b.Store.S3 != "" {
		return fmt.Sprintf("%s/%s/%s", b.Store.S3, api.Masters, b.Name)
	}
	return fmt.Sprintf("%s:WORK_DIR/repositories/%s/%s.f", b.Store.Host, api.Masters, b.Name)
}

// status describes the settings.
func (s *settings) status(now time.Time, x situation) api.Status {
	st := api.Status{Local: x.isLocal, Backups: &api.Backups{
		Schedule: s.schedule(), Default: s.isDefault(), Waiting: string(x.obstacle), Error: s.Error, Failed: s.Failed,
	}}
	for _, b := range s.Buckets {
		shown := api.Bucket{URL: b.URL, Endpoint: b.Endpoint, Region: b.Region, CA: b.CA}
		if b.URL == s.Current {
			st.Bucket = &shown
		} else {
			st.Earlier = append(st.Earlier, shown)
		}
	}
	for _, k := range s.Keys {
		st.Keys = append(st.Keys, api.KeyStatus{Fingerprint: api.Fingerprint(k.Text), Kept: k.Kept})
	}
	for _, b := range s.good() {
		st.Backups.Stored = append(st.Backups.Stored, api.Backup{Taken: b.Taken, Bytes: b.Bytes, Where: b.where(), Key: b.Key})
	}
	if !x.isLocal || s.Current != "" || s.Schedule.EverySeconds > 0 { // otherwise all copies are in one work_dir with the key
		st.Warnings = append(s.keyWarnings(), s.backupWarnings(now, x)...)
	}
	return st
}

func (s *settings) keyWarnings() []api.Warning {
	switch i := slices.IndexFunc(s.Keys, func(k key) bool { return k.Kept.IsZero() && !k.MovesOnly }); {
	case len(s.Keys) == 0 || s.Keys[0].Kept.IsZero():
		return []api.Warning{api.KeyNotKept()}
	case i > 0:
		return []api.Warning{{
			Kind:    api.KeyWarning,
			Message: "only the masters have the earlier key " + api.Fingerprint(s.Keys[i].Text) + ", which older snapshots need",
			Fix:     "an admin must run `mezzo admin repository key --all`, and keep the keys outside the cluster",
		}}
	}
	return nil
}

const addMachine = "an admin can add a machine with the line that `sudo mezzo token` prints, or use S3 with `mezzo admin repository set`"

func (s *settings) backupWarnings(now time.Time, x situation) []api.Warning {
	good, since, last := s.good(), s.Scheduled, "they have none"
	if len(good) > 0 {
		last = fmt.Sprintf("the last good one is %s old", readable.Age(now, good[0].Taken))
		since = good[0].Taken
	}
	w := api.Warning{Kind: api.BackupWarning}
	switch {
	case s.every() == 0, x.obstacle == upgrading:
		return nil
	case x.obstacle == oneMachine:
		w.Kind, w.Fix = api.OneMachineWarning, addMachine
		w.Message = string(oneMachine) + ", so neither the masters nor the volumes get copies that would survive this machine"
	case x.obstacle != "":
		w.Message, w.Fix = "the masters can't take a backup, because "+string(x.obstacle)+", and "+last, addMachine
	case s.Error != "":
		w.Message, w.Fix = "the backup of the masters has failed, and "+last, s.Error
	case since.IsZero(): // the first backup of the default schedule is in progress
		return nil
	case min(now.Sub(since), now.Sub(s.Scheduled)) > 2*s.every()+time.Minute:
		w.Message = "the backup of the masters is overdue, and " + last
		w.Fix = "an admin can check `mezzo admin backup status`, and the leader's log"
	case x.away && !s.isDefault(): // the default has another agent, or else an obstacle
		w.Message = "the newest backup of the masters is on " + good[0].Store.Host + ", which does not answer"
		w.Fix = "start that agent, or wait two minutes for the next backup, which goes to another one"
	case len(good) > 0 && good[0].Exposed:
		w.Message = "the backup of the masters is on " + good[0].Store.Host + ", the machine of the only master"
		w.Fix = addMachine
	default:
		return nil
	}
	return []api.Warning{w}
}

// forMembers returns a status without what concerns only the operators.
func forMembers(st api.Status) api.Status {
	public := api.Status{Keys: st.Keys, Local: st.Local}
	if st.Bucket != nil {
		public.Bucket = &api.Bucket{URL: st.Bucket.URL}
	}
	public.Warnings = slices.DeleteFunc(st.Warnings, func(w api.Warning) bool { return w.Kind != api.KeyWarning })
	return public
}
