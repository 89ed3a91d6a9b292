package project

import (
	"fmt"

	"mezzo/api/mezzo/services"
	"mezzo/cli/compose"
	"mezzo/cli/internal/output"
	"mezzo/internal/sorted"
)

// secretQuestions keeps the password of a laptop, or none at all, from replacing that of production. A plan shows no values, so only
// the user knows whether a change is meant. A new secret harms nothing, and needs no consent.
func (u *upper) secretQuestions(plan *services.Plan) (questions []question) {
	users := map[string]map[string][]string{} // the services by field, by what happens to the secret
	for _, change := range plan.Changes {
		for _, diff := range change.Differences {
			if what := u.secretChange(change.Service, diff); what != "" {
				if users[what] == nil {
					users[what] = map[string][]string{}
				}
				users[what][diff.Field] = append(users[what][diff.Field], change.Service)
			}
		}
	}
	for _, what := range sorted.Keys(users) {
		// The texts have no count, because one changed variable often reaches several services and fields.
		var fields, owned []string
		for _, field := range sorted.Keys(users[what]) {
			names := output.Abridged(users[what][field], 5)
			fields, owned = append(fields, field+" ("+names+")"), append(owned, field+" of "+names)
		}
		secrets := "the secret" + output.OrEmpty(len(fields) > 1, "s")
		problem := fmt.Sprintf("%s %s would %s", secrets, output.Abridged(owned, 5), what)
		if u.strict && u.d.Keyboard == nil && !u.answers.has(yesFlag) {
			problem = "--strict changes no secret without consent, and " + problem
		}
		questions = append(questions, question{
			problem: problem + "; `mezzo variables set` stores a value for everybody",
			prompt:  output.OneLine("Change " + secrets + " " + output.Abridged(fields, 5) + "?"), flag: yesFlag,
		})
	}
	return questions
}

// secretChange says what a difference of a service does to a secret, if that needs consent. Otherwise it returns "".
func (u *upper) secretChange(service string, diff services.Difference) string {
	if diff.Old != services.SecretValue {
		return ""
	}
	switch diff.New {
	case "":
		if !u.file.MayHaveLost(service, diff.Field) { // The user has deleted it from the Compose file.
			return ""
		}
		return "be removed"
	case `""`:
		return "become empty"
	case services.SecretChanged, services.SecretUnsure:
	default:
		return "be replaced with a value from the Compose file"
	}
	switch u.file.SourceOf(service, diff.Field) {
	case compose.FromCluster:
		return ""
	case compose.FromEnvironment:
		// A pipeline passes its variables on purpose. A person's shell may have exported one for development, long ago.
		if u.d.Keyboard == nil && !u.strict {
			return ""
		}
		return "get another value from your environment"
	case compose.Incomplete:
		return "become empty, or lose a part of the value"
	case compose.FromFile:
	}
	return "get another value from a file on this machine"
}
