package cron

import (
	"testing"
	"time"
)

// The expected times are worked out from the comment of Deadline. January 4, 2027 is a Monday, and Berlin's clocks skip 02:30 on March 28.
func TestDeadline(t *testing.T) {
	for _, tc := range []struct{ name, schedule, zone, after, want string }{
		{"nightly", "0 2 * * *", "", "2027-01-04 02:10:00", "2027-01-06 03:10:00"},
		{"new, just before its first time", "0 2 * * *", "", "2027-01-04 01:59:00", "2027-01-06 02:59:00"},
		{"interval", "@every 20s", "", "2027-01-04 00:00:07", "2027-01-04 00:00:57"},
		{"over the weekend", "0 2 * * 1-5", "", "2027-01-08 02:10:00", "2027-01-12 03:00:00"},
		{"before the weekend", "0 2 * * 1-5", "", "2027-01-06 02:10:00", "2027-01-08 03:10:00"},
		{"over the night", "*/10 9-17 * * *", "", "2027-01-04 17:51:00", "2027-01-05 09:15:00"},
		{"two close times", "0,1 0 * * *", "", "2027-01-04 00:10:00", "2027-01-05 01:01:00"},
		{"time zone", "0 2 * * 1-5", "Asia/Tokyo", "2027-01-07 17:10:00", "2027-01-11 18:00:00"},
		{"skipped hour", "30 2 * * *", "Europe/Berlin", "2027-03-26 01:31:00", "2027-03-28 02:00:00"},
		{"leap day", "0 0 29 2 *", "", "2027-01-04 00:00:00", "2035-01-04 01:00:00"},
		{"no third time within reach", "0 0 29 2 *", "", "2093-01-01 00:00:00", "0001-01-01 00:00:00"},
	} {
		s, err := Parse(tc.schedule, tc.zone)
		if err != nil {
			t.Fatal(err)
		}
		after, err := time.Parse(time.DateTime, tc.after)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Deadline(after).Format(time.DateTime); got != tc.want {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
	}
}
