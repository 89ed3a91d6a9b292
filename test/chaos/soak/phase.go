package soak

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// measure is a quantity that the test samples.
type measure struct {
	name      string // with its unit
	tolerance tolerance
}

// reading is one sample of a measure.
type reading struct {
	host    string
	process string // empty if the reading is of the whole host
	pid     int    // 0 if the reading is of the whole host
	measure measure
	value   float64
}

// series is all readings of one measure of one process or host.
type series struct {
	last     reading
	values   []float64
	restarts int // how often the process ID has changed
}

// phase is a part of a run that is judged on its own.
type phase struct {
	name   string
	series []*series // in the order of their first readings
}

func (p *phase) add(r reading) {
	i := slices.IndexFunc(p.series, func(s *series) bool {
		return s.last.host == r.host && s.last.process == r.process && s.last.measure == r.measure
	})
	if i < 0 {
		i = len(p.series)
		p.series = append(p.series, &series{last: r})
	}
	s := p.series[i]
	if s.last.pid != r.pid {
		s.restarts++
	}
	s.last = r
	s.values = append(s.values, r.value)
}

// report writes a table of all series. It returns the names of those that are not flat, and the
// number of those that are too short to judge. A process that was restarted gets no verdict, because
// its size depends on its age.
func (p *phase) report(out io.Writer) (leaks []string, unjudged int) {
	fmt.Fprintf(out, "\n%s: the 25th percentile of each quarter after the warm-up\n", p.name)
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "HOST\tPROCESS\tMEASURE\t2ND\t3RD\t4TH\tHIGHEST\tVERDICT")
	for _, s := range p.series {
		v := judge(s.values, s.last.measure.tolerance)
		switch {
		case s.restarts > 0:
			v = verdict(fmt.Sprint("restarts: ", s.restarts))
		case v == tooShort:
			unjudged++
		case v != flat:
			leaks = append(leaks, strings.TrimSpace(s.last.host+" "+s.last.process)+": "+s.last.measure.name)
		}
		floors := "-\t-\t-"
		if len(s.values) >= 4 {
			l := levels(s.values)
			floors = fmt.Sprintf("%.5g\t%.5g\t%.5g", l[0], l[1], l[2])
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%.5g\t%s\n", s.last.host, s.last.process, s.last.measure.name, floors, slices.Max(s.values), v)
	}
	_ = table.Flush() // the results don't depend on the table
	return leaks, unjudged
}
