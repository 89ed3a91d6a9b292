package core

import (
	"cmp"
	"strconv"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/verdict"
)

// verdict RELEASE SERVICE:ACTION[:VERSION]… shows the verdict on a plan with these changes, which was submitted a minute ago.
func init() {
	addVerbs(map[string]verb{"verdict": func(w *world, args []string) {
		wait := api.Wait{Project: "p", Release: uint64(must(strconv.Atoi(args[0]))), Seconds: 60}
		for _, arg := range args[1:] {
			parts := append(strings.Split(arg, ":"), "")
			version := uint64(must(strconv.Atoi(cmp.Or(parts[2], "1"))))
			wait.Changes = append(wait.Changes, api.Awaited{Service: parts[0], Action: api.Action(parts[1]), Version: version})
		}
		v := verdict.Judge(w.now, &wait, &w.core.Projects(w.now, "p", "")[0], w.core.Releases("p"))
		w.print("verdict: %s", strings.Join(append([]string{string(v.Outcome)}, v.Reason...), "\n  "))
		for _, c := range v.Changes {
			w.print("  %s: %s: %s", c.Service, c.Outcome, c.Reason)
		}
	}})
}
