package core

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/internal/sorted"
)

// These verbs are about agents on which programs fail:
//
//	spoil HOST DURATION   each program that starts there exits with 1 after that time; 0s ends that
//	tally DURATION        passes the time, and counts the launches and the failures on each agent instead of listing them
//	avoided               shows the alerts for webhooks
func init() {
	addVerbs(map[string]verb{
		"spoil": func(w *world, args []string) { w.machine(args[0]).failsAfter = duration(args[1]) },
		"tally": (*world).tally,
		"avoided": func(w *world, _ []string) {
			alerts := w.core.AvoidedAgents(w.now)
			for _, a := range alerts {
				w.print("alert: %s: %s. Next: %s", a.Title, a.Cause, a.Next)
			}
			if len(alerts) == 0 {
				w.print("no alert")
			}
		},
	})
}

func (w *world) tally(args []string) {
	w.pass(duration(args[0]))
	launches, failures := map[string]int{}, map[string]int{}
	w.log = slices.DeleteFunc(w.log, func(line string) bool {
		words := strings.Fields(line)
		if len(words) < 2 || words[1] != "launch" && words[1] != "end" {
			return false
		}
		host := strings.TrimSuffix(words[slices.Index(words, "on")+1], ":")
		if words[1] == "launch" {
			launches[host]++
		} else if !strings.HasSuffix(line, "exit 0") {
			failures[host]++
		}
		return true
	})
	var parts []string
	for _, host := range sorted.Keys(launches) {
		parts = append(parts, fmt.Sprintf("%d on %s (%d failures)", launches[host], host, failures[host]))
	}
	w.logf("launched %s", strings.Join(parts, ", "))
}
