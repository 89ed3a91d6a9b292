package compose

import (
	"slices"
	"strings"

	"mezzo/api/mezzo/services"
)

// This file decides whether a plan needs the user's consent to a note. A file is deployed many times, and a question that came with each
// deployment would teach people to pass its flag for good. So a note asks only if the plan deploys what the note is about.

// The flags that answer the questions of notes.
const (
	YesFlag    = "--yes"
	PublicFlag = "--allow-public"
)

// fieldsOfKeys has, for some keys of a service, the beginnings of the fields under which a plan shows a change of that key.
var fieldsOfKeys = map[string][]string{
	"command": {"command"}, "entrypoint": {"entrypoint"}, "environment": {"env."}, "healthcheck": {"health."},
	"labels": {"task.labels."}, "annotations": {"task.labels."}, "platform": {"platforms"},
}

// Asks reports whether a plan with some changes needs the user's consent to a note.
func (r *Result) Asks(n Note, changes []services.Change) bool {
	if !n.Question || n.always {
		return n.Question
	}
	places := []use{{service: n.Service, key: n.Key}}
	if uses := r.unsetUses[n.Key]; len(uses) > 0 {
		places = uses
	}
	return slices.ContainsFunc(changes, func(c services.Change) bool {
		return slices.ContainsFunc(places, func(u use) bool { return (u.service == "" || u.service == c.Service) && deploys(c, u.key) })
	})
}

// locateUnset sets Result.unsetUses.
func (t *translator) locateUnset() {
	t.result.unsetUses = map[string][]use{}
	for name := range t.vars.unset {
		t.result.unsetUses["${"+name+"}"] = slices.DeleteFunc(slices.Clone(t.uses()), func(u use) bool { return u.variable != name })
	}
}

// deploys reports whether a change may give a key of its service another value.
func deploys(c services.Change, key string) bool {
	prefixes, known := fieldsOfKeys[key]
	switch {
	case c.Action == services.Create:
		return true
	case !known:
		return len(c.Differences) > 0
	}
	return slices.ContainsFunc(c.Differences, func(d services.Difference) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(d.Field, prefix) })
	})
}
