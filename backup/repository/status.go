package repository

import (
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/repository"
	"mezzo/api/readable"
)

func (s *settings) every() time.Duration { return time.Duration(s.Schedule.EverySeconds) * time.Second }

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

// status describes the settings. away says that the newest backup is out of reach.
func (s *settings) status(now time.Time, away bool) api.Status {
	st := api.Status{Backups: &api.Backups{Schedule: s.Schedule, Error: s.Error, Failed: s.Failed}}
	for _, b := range s.Buckets {
		shown := api.Bucket{URL: b.URL, Endpoint: b.Endpoint, Region: b.Region}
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
	st.Warnings = append(s.keyWarnings(), s.backupWarnings(now, away)...)
	return st
}

func (s *settings) keyWarnings() []api.Warning {
	switch i := slices.IndexFunc(s.Keys, func(k key) bool { return k.Kept.IsZero() && !k.MovesOnly }); {
	case i == 0, (len(s.Keys) == 0 || s.Keys[0].Kept.IsZero()) && (s.Current != "" || s.every() > 0):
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

func (s *settings) backupWarnings(now time.Time, away bool) []api.Warning {
	good, since, last := s.good(), s.Scheduled, "they have none"
	if len(good) > 0 {
		last = fmt.Sprintf("the last good one is %s old", readable.Age(now, good[0].Taken))
		since = good[0].Taken
	}
	w := api.Warning{Kind: api.BackupWarning}
	switch {
	case s.every() == 0:
		return nil
	case s.Error != "":
		w.Message, w.Fix = "the backup of the masters has failed, and "+last, s.Error
	case min(now.Sub(since), now.Sub(s.Scheduled)) > 2*s.every()+time.Minute:
		w.Message = "the backup of the masters is overdue, and " + last
		w.Fix = "an admin can check `mezzo admin backup status`, and the leader's log"
	case away:
		w.Message = "the newest backup of the masters is on " + good[0].Store.Host + ", which does not answer"
		w.Fix = "start that agent, or wait two minutes for the next backup, which goes to another one"
	case len(good) > 0 && good[0].Exposed:
		w.Message = "the backup of the masters is on " + good[0].Store.Host + ", the machine of the only master"
		w.Fix = "an admin can add an agent on another machine, or use S3 with `mezzo admin repository set`"
	default:
		return nil
	}
	return []api.Warning{w}
}

// forMembers returns a status without what concerns only the operators.
func forMembers(st api.Status) api.Status {
	public := api.Status{Keys: st.Keys}
	if st.Bucket != nil {
		public.Bucket = &api.Bucket{URL: st.Bucket.URL}
	}
	public.Warnings = slices.DeleteFunc(st.Warnings, func(w api.Warning) bool { return w.Kind != api.KeyWarning })
	return public
}
