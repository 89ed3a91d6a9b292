package core

import (
	"regexp"
	"strings"

	"mezzo/api/mezzo/services/spec"
)

// These words serve testdata/kinds.txt. A service with the key `plain` is a plain command.
//
//	store_risk RISK    a new leader finds that risk, or "none", in place of each migration in the records of releases
func init() {
	addVerbs(map[string]verb{"store_risk": func(w *world, args []string) {
		stored := regexp.MustCompile(`,"risk":"migration"(,"started":true,"task":"[^"]*")?`)
		other := `,"risk":"` + args[0] + `"$1`
		if args[0] == "none" {
			other = ""
		}
		for key, value := range w.records {
			if strings.HasPrefix(key, "release/") {
				w.records[key] = stored.ReplaceAll(value, []byte(other))
			}
		}
		w.failover(0)
	}})
	serviceKeys["plain"] = func(s *spec.Service, _ string) { s.Restart.Condition = spec.OnInterruption }
}
