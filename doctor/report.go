package doctor

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"mezzo/api/readable"
)

// Report is the result of Judge, and the JSON of `mezzo doctor`.
type Report struct {
	Result   Severity  `json:"result"` // that of the worst finding
	Checks   []Check   `json:"checks"`
	Findings []Finding `json:"findings"`          // failures first
	Ignored  int       `json:"ignored,omitempty"` // the number of findings that the caller has excluded
}

// Check sums up the findings whose IDs begin with its name. A report has only the checks that were made.
type Check struct {
	Name   string   `json:"name"`
	Result Severity `json:"result"`
	Seen   string   `json:"seen,omitempty"` // what was examined, such as the versions of containerd
}

// ExitCode returns 0 without findings, 1 for warnings and 2 for failures, as the plugins of Nagios do.
func (r Report) ExitCode() int { return r.Result.rank() }

// Known reports whether name is the ID of a finding or the name of a check.
func Known(name string) bool { return kinds[name].fix != "" || slices.Contains(areas, name) }

// Judge returns the report about the facts. It leaves out the findings whose IDs or checks are in ignore.
func Judge(f Facts, ignore []string) Report {
	j := &judge{reported: map[subject]bool{}, seen: map[string][]string{}}
	for _, m := range f.Local {
		j.machine(m.Hostname, m)
		j.local(m, f.Cluster)
	}
	if f.Cluster != nil {
		j.cluster(f.Cluster)
	}
	if f.Refusal != "" {
		j.add(Warning, "check.incomplete", "", "", "the cluster: %s", f.Refusal)
	}
	j.clocks(f.Clocks)
	j.totals()
	r := Report{Result: OK, Findings: []Finding{}}
	results := map[string]Severity{}
	for _, f := range j.findings {
		if slices.Contains(ignore, f.ID) || slices.Contains(ignore, area(f.ID)) {
			r.Ignored++
			results[area(f.ID)] = worse(results[area(f.ID)], ignored)
			continue
		}
		r.Findings = append(r.Findings, f)
		r.Result = worse(r.Result, f.Severity)
		results[area(f.ID)] = worse(results[area(f.ID)], f.Severity)
	}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		return cmp.Or(b.Severity.rank()-a.Severity.rank(), slices.Index(areas, area(a.ID))-slices.Index(areas, area(b.ID)),
			cmp.Compare(a.ID, b.ID), cmp.Compare(a.Machine, b.Machine))
	})
	for _, name := range areas {
		if seen := j.seen[name]; seen != nil || results[name] != "" {
			r.Checks = append(r.Checks, Check{Name: name, Result: cmp.Or(results[name], OK), Seen: someOf(seen)})
		}
	}
	return r
}

// ignored is the result of a Check that has only findings that the caller has excluded.
const ignored Severity = "ignored"

func worse(a, b Severity) Severity {
	if a == "" || b.rank() > a.rank() {
		return b
	}
	return a
}

// judge collects the findings of the rules.
type judge struct {
	findings []Finding
	reported map[subject]bool
	seen     map[string][]string // distinct notes for each Check
	extremes extremes
	missing  []netip.Addr // the addresses that the doctor's own machine should have, but lacks
}

// subject identifies a finding. A machine may be examined several times: for its master, for its agent, and by the
// command. Only the first finding about each subject counts.
type subject struct{ id, machine, about string }

// add adds a finding. about tells several findings of the same ID and machine apart.
func (j *judge) add(s Severity, id, machine, about, format string, args ...any) {
	if j.reported[subject{id, machine, about}] {
		return
	}
	j.reported[subject{id, machine, about}] = true
	j.findings = append(j.findings, Finding{
		ID: id, Severity: s, Machine: line(machine, 100), Detail: line(fmt.Sprintf(format, args...), 600),
		Consequence: kinds[id].consequence, Fix: kinds[id].fix,
	})
}

// saw notes that a check was made, and what it saw.
func (j *judge) saw(check, format string, args ...any) {
	if note := line(fmt.Sprintf(format, args...), 100); len(j.seen[check]) <= maxListed && !slices.Contains(j.seen[check], note) {
		j.seen[check] = append(j.seen[check], note)
	}
}

// line makes a text from another machine, which may be hostile, safe to print.
func line(text string, maxBytes int) string {
	return readable.Cut(strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text), maxBytes)
}

const maxListed = 3

// someOf joins the first few names.
func someOf(names []string) string {
	if len(names) > maxListed {
		return strings.Join(names[:maxListed], ", ") + " and more"
	}
	return strings.Join(names, ", ")
}

func severity(failure bool) Severity {
	if failure {
		return Failure
	}
	return Warning
}

// count returns a text such as "1 agent" or "3 agents".
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
