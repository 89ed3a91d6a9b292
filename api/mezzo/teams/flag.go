package teams

import (
	"slices"
	"strings"

	"mezzo/api/readable"
)

// teamless are the commands that mean the same in every team. `mezzo recover` acts for all teams unless it gets --team.
var teamless = []string{"acl", "admin", "agents", "doctor", "drain", "frameworks", "join", "login", "recover", "roles", "token", "user"}

// AddFlag adds --team to each command that a message quotes, so that a reader whose current team is another one can paste it:
// "run `mezzo logs shop/web`" becomes "run `mezzo logs shop/web --team payments`". It leaves a command as it is if that chooses its
// teams already, or is about the whole cluster. team may be empty.
func AddFlag(message, team string) string {
	parts := strings.Split(message, "`")
	for i := 1; team != "" && i < len(parts)-1; i += 2 {
		words := strings.Fields(parts[i])
		if len(words) < 2 || words[0] != "mezzo" || slices.Contains(teamless, words[1]) {
			continue
		}
		own, program, hasProgram := strings.Cut(parts[i], " -- ")
		if strings.Contains(own, " --team") || strings.Contains(own, words[1]+" --all") {
			continue
		}
		if parts[i] = own + " --team " + readable.QuoteWord(team); hasProgram {
			parts[i] += " -- " + program
		}
	}
	return strings.Join(parts, "`")
}
