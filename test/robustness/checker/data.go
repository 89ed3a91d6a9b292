package checker

import (
	"regexp"
	"slices"
	"strings"
)

// program identifies one directory of one replica of a service.
type program struct{ user, service, directory, replica string }

func programOf(e Event) program { return program{e.User, e.Service, e.Directory, e.Replica} }

// programState is what the checker knows of a program.
type programState struct {
	task     string // the task that has started last
	last     Event  // the last write of that task, or what the task has found; its Data is empty if the program has none
	expected Event  // the value of last when that task began to read
	formerly string // the name of the service that has written expected, after a rename
	used     int    // the index of the last Left or Requested event that has excused a loss
}

// checkData checks that each program finds its last synced write. Each Left event with a question that names the service
// excuses one loss, and so does each request for a restore, a recovery or a deletion of the volume that has the data.
func checkData(history []Event, report reportFunc) {
	programs := map[program]*programState{}
	volumes := map[string][]string{} // by data: the Volume of each program that has had it
	for i, e := range history {
		if e.Volume != "" && e.Data != "" && !slices.Contains(volumes[e.Data], e.Volume) {
			volumes[e.Data] = append(volumes[e.Data], e.Volume)
		}
		id := programOf(e)
		p := programs[id]
		switch {
		case e.Kind == Opening:
			if p == nil {
				p = &programState{used: -1}
				programs[id] = p
				id.service = e.Formerly
				if former := programs[id]; former != nil {
					p.last, p.used, p.formerly = former.last, former.used, e.Formerly
				}
			}
			p.task, p.expected = e.Task, p.last
		case p == nil || p.task != e.Task: // a task that is being replaced
		case e.Kind == Synced:
			p.last = e
		case e.Kind == Found:
			want := p.expected
			isLost := want.Data != "" && (e.Data != want.Data || e.Count < want.Count)
			if isLost && !p.excuse(history[:i], e, append([]string{e.Volume}, volumes[want.Data]...)) {
				report(i, "%s finds %q up to write %d in %s, but has synced write %d of %q",
					e.Service, e.Data, e.Count, e.Directory, want.Count, want.Data)
			}
			p.last, p.formerly = e, ""
		}
	}
}

// excuse uses up the earliest event that allows the program to lose its data, and reports whether there is one. volumes has the
// patterns for the names of its volume, which the user may have renamed.
func (p *programState) excuse(history []Event, found Event, volumes []string) bool {
	for i := p.used + 1; i < len(history); i++ {
		e := history[i]
		asked := e.Kind == Left && (names(e.Output, found.Service) || names(e.Output, p.formerly))
		isNamed := func(pattern string) bool { return pattern != "" && regexp.MustCompile(pattern).MatchString(e.Name) }
		requested := e.Kind == Requested && (e.Name == e.User || slices.ContainsFunc(volumes, isNamed))
		if e.User == found.User && (asked || requested) {
			p.used = i
			return true
		}
	}
	return false
}

// names reports whether a text contains the name of a service as a word.
func names(text, service string) bool {
	return service != "" && regexp.MustCompile(`\b`+regexp.QuoteMeta(service)+`\b`).MatchString(text)
}

// checkWriters checks that no data has writers on two machines. A task can record one write late, but its next write certainly
// follows whatever was recorded before the late one.
func checkWriters(history []Event, report reportFunc) {
	type writer struct{ data, task string }
	latest := map[string]Event{}   // by data: the first write of the task that has begun to write last
	overtaken := map[writer]bool{} // for each task that has written: whether it has recorded a write after another machine began
	for i, e := range history {
		if e.Kind != Synced {
			continue
		}
		w := writer{e.Data, e.Task}
		was, known := overtaken[w]
		if !known {
			latest[e.Data] = e
		}
		other := latest[e.Data]
		overtaken[w] = other.Machine != e.Machine
		if was && overtaken[w] {
			report(i, "%s on %s still writes to %q, after %s on %s has begun to", e.Service, e.Machine, e.Data, other.Service, other.Machine)
		}
	}
}

// Questions returns the questions about data in the output of a command, each with the lines that list its answers.
func Questions(output string) []string { return question.FindAllString(output, -1) }

var question = regexp.MustCompile(`(?m)^Data: .*(\n  .*)*`)

// checkQuestions checks that an update that changes no mount asks nothing about data.
func checkQuestions(history []Event, report reportFunc) {
	for i, e := range history {
		if asked := Questions(e.Output); e.SameMounts && len(asked) > 0 {
			report(i, "the update changes no mount, but mezzo asks: %s", strings.Join(asked, "\n"))
		}
	}
}
