package repository

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/repository"
)

// The bounds of the settings.
const (
	maxBuckets = 16
	maxKeys    = 16
)

// checkChange returns an errs.Invalid for a change that is wrong by itself. It removes slashes from the ends of URLs.
func checkChange(c *api.Change) error {
	c.Forget = strings.TrimRight(c.Forget, "/")
	given := []bool{c.Set != nil, c.Unset, c.Forget != "", c.Import != "", c.Kept != "", c.Backups != nil}
	given = slices.DeleteFunc(given, func(isSet bool) bool { return !isSet })
	switch {
	case len(given) != 1:
		return fmt.Errorf("expecting one of set, unset, forget, import, kept and backups: %w", errs.Invalid)
	case c.Import != "":
		return api.CheckKey(c.Import)
	case c.Backups != nil:
		return c.Backups.Check()
	case c.Set != nil:
		c.Set.URL, c.Set.Endpoint = strings.TrimRight(c.Set.URL, "/"), strings.TrimRight(c.Set.Endpoint, "/")
		if err := api.CheckURL(c.Set.URL); err != nil {
			return err
		}
		if c.Set.AccessKey == "" || c.Set.SecretKey == "" {
			return fmt.Errorf("a bucket needs an access key and a secret key: %w", errs.Invalid)
		}
	}
	return nil
}

// apply makes a change that checkChange has accepted, and returns its description for the audit trail.
//
// Errors: errs.Conflict; errs.NotFound.
func (s *settings) apply(c api.Change, now time.Time) (what audit.Action, err error) {
	s.Failed = time.Time{} // the change may be the fix, so a failed backup is repeated at once
	switch {
	case c.Set != nil:
		return audit.Do("set", "repository", c.Set.URL).With("endpoint", hostOf(c.Set.Endpoint)), s.set(*c.Set)
	case c.Unset:
		s.Current = ""
		return audit.Do("unset", "repository", ""), nil
	case c.Forget != "":
		return audit.Do("forget", "repository", c.Forget), s.forget(c.Forget)
	case c.Import != "":
		return audit.Do("import", "snapshot-key", api.Fingerprint(c.Import)), s.adopt(c.Import, now)
	case c.Kept != "":
		return audit.Do("confirm", "snapshot-key", c.Kept), s.confirm(c.Kept, now)
	}
	if s.Schedule.EverySeconds == 0 {
		s.Scheduled = now
	}
	s.Schedule = api.Schedule{EverySeconds: c.Backups.EverySeconds, Keep: cmp.Or(c.Backups.Keep, s.Schedule.Keep, api.DefaultKeep)}
	if s.Schedule.EverySeconds == 0 {
		s.Error, s.Due = "", false
		return audit.Do("unschedule", "backup", ""), nil
	}
	s.Due = true
	return audit.Do("schedule", "backup", "").With("every", s.every()).With("keep", s.Schedule.Keep), nil
}

// hostOf returns the host of an endpoint, without the credentials that a URL can contain.
func hostOf(endpoint string) string { return endpoint[strings.LastIndexByte(endpoint, '@')+1:] }

func (s *settings) set(b api.Setting) error {
	i := s.bucket(b.URL)
	switch {
	case i >= 0 && s.Buckets[i].Endpoint != b.Endpoint && !b.Moved:
		return fmt.Errorf("the snapshots in %s are at %s: choose another prefix, so that they stay readable; "+
			"or add --moved if the new endpoint has the same objects: %w", b.URL, s.Buckets[i].Endpoint, errs.Conflict)
	case i >= 0:
		s.Buckets[i] = b
	case len(s.Buckets) >= maxBuckets:
		return failure.Exhausted.Errorf("the masters know %d buckets: drop one with `mezzo admin repository forget`: %w",
			maxBuckets, errs.Conflict)
	default:
		s.Buckets = append(s.Buckets, b)
	}
	s.Current = b.URL
	return nil
}

func (s *settings) forget(url string) error {
	i := s.bucket(url)
	if i < 0 {
		return fmt.Errorf("the masters know no bucket %.300q: `mezzo admin repository show` lists them: %w", url, errs.NotFound)
	}
	if url == s.Current {
		return fmt.Errorf("%s gets the new snapshots: run `mezzo admin repository unset` first, or set another bucket: %w", url, errs.Conflict)
	}
	s.Buckets = slices.Delete(s.Buckets, i, i+1)
	s.Backups = slices.DeleteFunc(s.Backups, func(b backup) bool { return b.Store.S3 == url })
	return nil
}

// adopt makes a key the current one. The others stay, for the repositories that have them.
func (s *settings) adopt(text string, now time.Time) error {
	s.Keys = slices.DeleteFunc(s.Keys, func(k key) bool { return k.Text == text })
	if len(s.Keys) >= maxKeys {
		return failure.Exhausted.Errorf("the cluster has %d keys, which is the most: %w", maxKeys, errs.Conflict)
	}
	s.Keys = slices.Insert(s.Keys, 0, key{Text: text, Kept: now})
	return nil
}

// confirm records that an admin has saved the key with a fingerprint.
func (s *settings) confirm(fingerprint string, now time.Time) error {
	i := slices.IndexFunc(s.Keys, func(k key) bool { return api.Fingerprint(k.Text) == fingerprint })
	if i < 0 {
		return fmt.Errorf("the cluster has no key with the fingerprint %.100q: `mezzo admin repository show` lists them: %w",
			fingerprint, errs.NotFound)
	}
	s.Keys[i].Kept = cmp.Or(s.Keys[i].Kept, now)
	return nil
}

// reveal returns the keys that a request asks for. They don't count as kept yet, because the answer may be lost.
func (s *settings) reveal(r api.KeyRequest) (keys []string) {
	s.ensureKey(false /* forMove */)
	for i, k := range s.Keys {
		switch {
		case i > 0 && !r.All:
		case r.Team != "":
			keys = append(keys, api.TeamKey(k.Text, r.Team))
		default:
			keys = append(keys, k.Text)
		}
	}
	return keys
}
