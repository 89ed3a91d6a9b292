package bundle

import (
	"fmt"
	"slices"
	"strings"
)

// AllowFlag is the flag of all commands that lets an upload contain stores of credentials.
const AllowFlag = "--allow-credentials"

// CredentialsProblem says why the user should decide on a.Credentials, and how. where names the source.
func (a *Archive) CredentialsProblem(where string) string {
	if a.Bundle.Path == soleFile {
		return fmt.Sprintf("%s is %s. If it is one of mezzo, it contains the cluster's credentials, and the whole team can read an upload",
			where, SomeOf(a.Credentials))
	}
	return fmt.Sprintf("the upload of %s contains credentials, which the whole team could read: %s. "+
		"A line PATH in its %s leaves one out, and !PATH uploads it", where, SomeOf(a.Credentials), IgnoreFile)
}

// SomeOf lists the paths that are nearest to the top of their tree.
func SomeOf(paths []string) string {
	const most = 5
	depth := func(p string) int { return strings.Count(strings.TrimSuffix(p, "/"), "/") }
	paths = slices.SortedStableFunc(slices.Values(paths), func(a, b string) int { return depth(a) - depth(b) })
	text := strings.Join(paths[:min(len(paths), most)], ", ")
	if len(paths) > most {
		text += fmt.Sprintf(" and %d more", len(paths)-most)
	}
	return text
}
