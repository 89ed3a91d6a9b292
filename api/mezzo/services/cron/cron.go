// Package cron computes when a job with a schedule runs. A library parses the schedule; this package adds the rules
// for days on which clocks change, and for runs that were missed.
//
// A schedule that names hours, such as "30 2 * * *", follows the wall clock of its time zone. If clocks skip 02:30,
// the job runs once when they have jumped. If they pass 02:30 twice, it runs the first time. A schedule for every
// hour, such as "*/15 * * * *", keeps its pace through both changes.
//
// Only Parse does I/O: it reads the time zone from the system, or from the copy in the program.
package cron

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // a master's machine may have no time zone files

	robfig "github.com/robfig/cron/v3"

	"mezzo/api/errs"
	"mezzo/api/mezzo/services/spec"
)

// Schedule is a parsed schedule with its time zone.
type Schedule struct {
	times robfig.Schedule // evaluates a time in that time's own location
	zone  *time.Location
	wall  bool // it names hours
}

// Parse reads a schedule with the five fields of crontab, a name such as "@daily", or "@every 90s". zone is a name
// such as "Europe/Berlin"; empty means UTC.
//
// Errors: errs.Invalid, also for a schedule that is never due.
func Parse(text, zone string) (*Schedule, error) {
	if strings.HasPrefix(text, "TZ=") || strings.HasPrefix(text, "CRON_TZ=") {
		return nil, fmt.Errorf("schedule %.80q: name the time zone in its own setting: %w", text, errs.Invalid)
	}
	times, err := parse(text)
	if err != nil {
		return nil, fmt.Errorf("schedule %.80q: %s: %w", text, explain(text), errs.Invalid)
	}
	s := &Schedule{times: times}
	s.zone, err = time.LoadLocation(zone)
	if err != nil || !isPortable(zone) {
		return nil, fmt.Errorf("time zone %.80q is unknown; write one such as Europe/Berlin: %w", zone, errs.Invalid)
	}
	if fields, ok := times.(*robfig.SpecSchedule); ok {
		const allHours = 1<<24 - 1
		s.wall = fields.Hour&allHours != allHours
	}
	if s.Next(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return nil, fmt.Errorf("schedule %.80q is never due; %s: %w", text, example, errs.Invalid)
	}
	return s, nil
}

const example = `write one such as "30 2 * * *" or "@hourly"`

func parse(text string) (robfig.Schedule, error) {
	return robfig.ParseStandard(spec.SundayAsZero(text))
}

// fieldRules describes the five fields of a schedule.
var fieldRules = []struct{ name, values string }{
	{"minute", "0 to 59"},
	{"hour", "0 to 23"},
	{"day of the month", "1 to 31"},
	{"month", "1 to 12 or jan to dec"},
	{"day of the week", "0 to 7 or sun to sat, where 0 and 7 are Sunday"},
}

// explain says what is wrong with a schedule that parse has refused. The library's own errors describe its code, and name no field.
func explain(text string) string {
	fields := strings.Fields(text)
	switch {
	case len(fields) > 0 && fields[0] == "@every":
		return `@every needs a duration in hours, minutes or seconds, as in "@every 1h30m"`
	case len(fields) > 0 && strings.HasPrefix(fields[0], "@"):
		return "the named schedules are @hourly, @daily, @weekly, @monthly, @yearly and @every DURATION"
	case len(fields) != len(fieldRules):
		return fmt.Sprintf("it needs 5 fields (minute, hour, day of the month, month, day of the week), not %d; %s", len(fields), example)
	}
	for i, rule := range fieldRules {
		alone := []string{"*", "*", "*", "*", "*"}
		for item := range strings.SplitSeq(fields[i], ",") {
			alone[i] = item
			// The leading space keeps the library from reading a first field such as "TZ=x" as a time zone.
			if _, err := parse(" " + strings.Join(alone, " ")); item != "" && err != nil {
				return fmt.Sprintf("%.40q is not a valid %s; use %s, an ascending range such as 1-5, a list such as 1,3, or a step such as */2",
					item, rule.name, rule.values)
			}
		}
	}
	return example
}

// isPortable reports whether a zone's name means the same on every master. All parts of IANA's names begin with a capital,
// unlike the further files of some systems, such as localtime and right/UTC.
func isPortable(zone string) bool {
	for part := range strings.SplitSeq(cmp.Or(zone, "UTC"), "/") {
		if part == "" || part[0] < 'A' || part[0] > 'Z' {
			return false
		}
	}
	return zone != "Local"
}

// Next returns the first time of the schedule after the given one, or zero if there is none within five years.
func (s *Schedule) Next(after time.Time) time.Time {
	local := after.In(s.zone)
	if !s.wall {
		return s.times.Next(local).UTC()
	}
	// wall is a reading of the zone's clocks, written as a time in UTC, where clocks never change.
	_, offset := local.Zone()
	wall := after.UTC().Add(time.Duration(offset) * time.Second)
	for {
		wall = s.times.Next(wall)
		if wall.IsZero() {
			return wall
		}
		if t := s.firstReaches(wall); t.After(after) {
			return t
		}
	}
}

// maxGrace limits the time that Deadline leaves for a run to finish.
const maxGrace = time.Hour

// Deadline returns when a job is overdue if no run succeeds after the given time, or zero if the schedule has too few times left.
//
// Two times of the schedule must have come, so a weekend without runs does not count. Two periods must have passed too, measured by
// the shorter of the next two. The run that is due then gets half of its period to finish, but at most an hour. For example, a job
// that runs at 02:00 and has succeeded on Monday at 02:10 is overdue on Wednesday at 03:10.
func (s *Schedule) Deadline(after time.Time) time.Time {
	var times [3]time.Time
	last := after
	for i := range times {
		last = s.Next(last)
		if last.IsZero() {
			return last
		}
		times[i] = last
	}
	first, second := times[1].Sub(times[0]), times[2].Sub(times[1])
	due := after.Add(2 * min(first, second)).UTC().Truncate(time.Second)
	if due.Before(times[1]) {
		due = times[1]
	}
	return due.Add(min(second/2, maxGrace))
}

// firstReaches returns the first instant at which the zone's clocks show wall or a later time.
func (s *Schedule) firstReaches(wall time.Time) time.Time {
	t := wall.Add(-24 * time.Hour).In(s.zone) // earlier than the result in every zone
	for {
		_, offset := t.Zone()
		_, end := t.ZoneBounds()
		if !end.IsZero() && !end.After(t) { // Go reports that on the last day of a leap year, where a rule gives the offset
			end = t.Add(time.Minute)
		}
		at := wall.Add(-time.Duration(offset) * time.Second)
		switch {
		case at.Before(t): // clocks jumped over wall at t
			return t.UTC()
		case end.IsZero() || at.Before(end):
			return at
		}
		t = end
	}
}

// Latest returns the last time of the schedule in (after, now], or zero if there is none. Its cost does not grow
// with the number of times that were missed.
func (s *Schedule) Latest(after, now time.Time) time.Time {
	if every, ok := s.times.(robfig.ConstantDelaySchedule); ok {
		after = after.Truncate(time.Second)
		if n := now.Sub(after) / every.Delay; n > 0 {
			return after.Add(n * every.Delay).UTC()
		}
		return time.Time{}
	}
	last := s.Next(after)
	if last.IsZero() || last.After(now) {
		return time.Time{}
	}
	// Bisect. last is a time of the schedule, and (end, now] has none. All times are whole seconds.
	for end := now; end.Sub(last) >= time.Second; {
		middle := last.Add(end.Sub(last) / 2)
		if t := s.Next(middle); t.IsZero() || t.After(now) {
			end = middle
		} else {
			last = t
		}
	}
	return last
}
