package main

import (
	"fmt"
	"slices"
	"strings"
)

// labels returns the name and the label of each row, in order.
func (s settings) labels() [][2]string {
	n := fmt.Sprint(s.replicas)
	return [][2]string{
		{"empty.memory", "empty: memory, MiB"}, {"empty.cpu", "empty: CPU, % of a core"},
		{"full.memory", n + " replicas: memory, MiB"}, {"full.cpu", n + " replicas: CPU, % of a core"},
		{"full.processes", n + " replicas: the system's processes"},
		{"one", "start 1: s"}, {"one.cpu", "start 1: CPU s"},
		{"many", "start " + n + ": s"}, {"many.cpu", "start " + n + ": CPU s"},
		{"cold", fmt.Sprintf("pull %d MiB and start, on 3 machines: s", s.imageMiB)}, {"cold.cpu", "the same: CPU s"},
		{"kill", "replace after kill -9: s"}, {"loss", "replace after the loss of a machine: s"},
		{"update", fmt.Sprintf("update %d: s", s.updated())}, {"update.cpu", fmt.Sprintf("update %d: CPU s", s.updated())},
		{"ps", "ps: ms"}, {"logs", "logs of one replica: ms"}, {"exec", "exec true: ms"}, {"check", "an exec check: CPU ms"},
		{"remove", "remove " + n + ": s"}, {"remove.first", "of that, until the first has ended: s"}, {"remove.cpu", "remove " + n + ": CPU s"},
	}
}

const notes = `
Lower is better. The cells are medians, with the ratio to mezzo in brackets.

- A replica runs when its process appears, and is removed when its shim is gone too. Each has 32 MiB, and reserves 0.01 CPUs.
- Memory (PSS) and idle CPU count daemons, shims and helpers, but not the replicas. "CPU s" counts the whole machine.
- mezzo has TLS, user namespaces, an init in each task, and its cluster network. Swarm has TLS, and an overlay network without
  virtual IPs. Nomad has no TLS, no ACLs and only Docker's bridge; its figures include dockerd.
- The columns runc and crun are the floor: namespaces and a limit, but no image, shim, log, address or seccomp. They remove with SIGKILL.
- Before SIGTERM, a task leaves the network: Swarm waits 2 s, mezzo only for a task with a socket, and Nomad never.
- An update replaces one replica at a time, stops it first, and does not watch the new one. Repairs follow each system's defaults.
- Swarm has no exec, so its row shows docker exec. The three machines share this machine's CPUs and disk.
`

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// medianOf returns the median of one row's samples; ok is false if there are none.
func medianOf(samples []sample, row string) (v float64, ok bool) {
	var values []float64
	for _, s := range samples {
		if s.Row == row {
			values = append(values, s.Value)
		}
	}
	if len(values) == 0 {
		return 0, false
	}
	return median(values), true
}

// figure formats v with about three digits.
func figure(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}

// table returns a Markdown table with these columns, without rows that nothing has measured.
func (s settings) table(all map[string][]sample, columns []string) string {
	text := "\n| | " + strings.Join(columns, " | ") + " |\n|---|" + strings.Repeat("---:|", len(columns)) + "\n"
	for _, row := range s.labels() {
		base, _ := medianOf(all["mezzo"], row[0])
		cells := make([]string, len(columns))
		for i, name := range columns {
			if v, ok := medianOf(all[name], row[0]); ok && name != "mezzo" && base > 0 {
				cells[i] = fmt.Sprintf("%s (%.2f×)", figure(v), v/base)
			} else if ok {
				cells[i] = figure(v)
			}
		}
		if strings.Join(cells, "") != "" {
			text += "| " + row[1] + " | " + strings.Join(cells, " | ") + " |\n"
		}
	}
	return text
}

// report returns the comparison, the table of costs, and the notes. all has the samples of each subject that has run.
func (s settings) report(all map[string][]sample) string {
	var peers, costs []string
	failures := ""
	details := "\nVersions, and the MiB of each program with all replicas:\n\n"
	for _, subject := range subjects {
		samples, ran := all[subject.name]
		switch {
		case !ran:
			continue
		case subject.cost:
			costs = append(costs, subject.name)
		default:
			peers = append(peers, subject.name)
		}
		texts := map[string]string{}
		for _, one := range samples {
			texts[one.Row] = one.Text
			if one.Row == failedRow {
				failures += "\nA ROUND OF " + subject.name + " HAS FAILED. The tables leave it out.\n"
			}
		}
		details += strings.TrimSuffix(fmt.Sprintf("- %s: %s; %s", subject.name, texts["version"], texts["full.parts"]), "; ") + "\n"
	}
	text := failures + s.table(all, peers)
	if len(costs) > 0 {
		text += "\nWhat mezzo's protections cost. Each column lacks one; no-tls also lacks logins.\n"
		text += s.table(all, append([]string{"mezzo"}, costs...))
	}
	text += notes
	if !hasCgroups2() {
		text += "- WITHOUT CGROUPS V2, mezzo sets no limits, which flatters its starts.\n"
	}
	return text + details
}
