package repository

import (
	"fmt"
	"time"

	"mezzo/api/errs"
	"mezzo/api/lazy"
)

// MaxEvery is the longest time between two backups.
const MaxEvery = 366 * 24 * time.Hour

// The other bounds of the settings.
const (
	maxKeep     = 500
	minEvery    = 10 * time.Second
	maxURLBytes = 250
)

var validURL = lazy.Regexp(`^s3://[a-zA-Z0-9][a-zA-Z0-9._-]{2,62}(/[a-zA-Z0-9_][a-zA-Z0-9._-]*)*$`)

// CheckURL returns an errs.Invalid unless url names a bucket, without a slash at its end.
func CheckURL(url string) error {
	if !validURL().MatchString(url) || len(url) > maxURLBytes {
		return fmt.Errorf("name the bucket as s3://BUCKET or s3://BUCKET/PREFIX, with up to %d letters, digits and . _ - /: %w",
			maxURLBytes, errs.Invalid)
	}
	return nil
}

// Check returns an errs.Invalid unless the masters can follow s.
func (s Schedule) Check() error {
	if s.EverySeconds != 0 && (s.EverySeconds < int64(minEvery.Seconds()) || s.EverySeconds > int64(MaxEvery.Seconds())) {
		return fmt.Errorf("the time between backups must be from %v to a year: %w", minEvery, errs.Invalid)
	}
	if s.Keep < 0 || s.Keep > maxKeep {
		return fmt.Errorf("the masters can keep from 1 to %d backups: %w", maxKeep, errs.Invalid)
	}
	return nil
}
