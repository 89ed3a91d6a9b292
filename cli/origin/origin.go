// Package origin decides whether two directories with the same name hold the same application, and whether a clone is stale.
//
// Compose names a project after its directory. That name is unique enough on one machine, but a team shares a cluster.
// See docs/design/compose.md#two-directories-with-the-same-name.
package origin

import (
	"context"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/api/readable"
)

// maxBytes keeps each text of an origin within the bounds of the API.
const maxBytes = 1000

// Of returns the origin of the files in dir, an absolute path. It leaves out what git can't tell, or all of Git's fields
// if git is missing.
func Of(ctx context.Context, dir string) services.Origin {
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	host, _ := os.Hostname() // empty after an error
	o := services.Origin{Host: host, Dir: readable.Cut(dir, maxBytes)}
	git := func(args ...string) string {
		out, _ := gitIn(ctx, dir, args...) // empty after an error
		return out
	}
	shallow, prefix, _ := strings.Cut(git("rev-parse", "--is-shallow-repository", "--show-prefix"), "\n")
	if shallow == "" {
		return o
	}
	o.Path = readable.Cut(path.Clean(prefix), maxBytes)
	o.Remote = readable.Cut(remoteName(git("config", "--get", "remote.origin.url")), maxBytes)
	if shallow == "false" {
		o.RootCommit = readable.Cut(git("rev-list", "--first-parent", "--max-parents=0", "--max-count=1", "HEAD"), 64)
	}
	return o
}

// remoteName returns "HOST/PATH" for each way to write the address of a repository, and "" for a local one. It drops the
// login, which may contain a token.
func remoteName(address string) string {
	if before, after, ok := strings.Cut(address, ":"); ok && !strings.Contains(address, "://") && !strings.Contains(before, "/") {
		address = "ssh://" + before + "/" + after // git@example.org:acme/shop
	}
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" {
		return ""
	}
	return strings.ToLower(strings.TrimSuffix(path.Join(u.Hostname(), u.Path), ".git"))
}

// Verdict is what two origins have to do with each other.
type Verdict int

// The verdicts. A higher one decides among several.
const (
	Unsure Verdict = iota // nothing shows whether they have the same application
	Other                 // they have different applications
	Likely                // they are at the same path in Git checkouts, but a shallow clone hides whether the history is the same
	Same                  // they have the same application
)

// Judge compares here with the known origins of a project. It also returns the one that has decided. A project without
// origins is the Same. named is set unless the project has its name only from its directory.
func Judge(here services.Origin, named bool, known []services.Origin) (Verdict, services.Origin) {
	if len(known) == 0 {
		return Same, here
	}
	decisive := slices.MaxFunc(known, func(a, b services.Origin) int { return int(compare(here, a, named) - compare(here, b, named)) })
	return compare(here, decisive, named), decisive
}

// commonNames are names of directories that say nothing about their application. The name of the parent does.
var commonNames = strings.Fields(`app apps backend ci compose config containers dev deploy deployment deployments docker
	docker-compose etc frontend infra local ops prod production server services src stack staging test web`)

func compare(a, b services.Origin, named bool) Verdict {
	both := func(x, y string) bool { return x != "" && y != "" }
	parent := func(o services.Origin) string { return path.Base(path.Dir(o.Dir)) }
	switch {
	case both(a.Remote, b.Remote) && a.Remote != b.Remote && both(a.RootCommit, b.RootCommit) && a.RootCommit != b.RootCommit:
		return Other // Two machines may have the same name.
	case a.Host == b.Host && a.Dir == b.Dir:
		return Same
	case both(a.Path, b.Path) && a.Path != b.Path:
		return Other
	case both(a.Remote, b.Remote) && a.Remote == b.Remote:
		return Same
	case both(a.Remote, b.Remote) && path.Base(a.Remote) != path.Base(b.Remote): // Forks and mirrors keep the name.
		return Other
	case both(a.RootCommit, b.RootCommit) && a.RootCommit == b.RootCommit:
		return Same
	case both(a.RootCommit, b.RootCommit):
		return Other
	case both(a.Path, b.Path): // One is a shallow clone, whose directory may have any name.
		return Likely
	case !named && a.Host == b.Host && slices.Contains(commonNames, strings.ToLower(path.Base(a.Dir))) && parent(a) != parent(b):
		return Other
	}
	return Unsure
}

// Describe returns a text such as "/home/ann/shop on laptop (example.org/acme/shop)".
func Describe(o services.Origin) string {
	text := o.Dir + " on " + o.Host
	if o.Remote != "" {
		text += " (" + o.Remote + ")"
	}
	return text
}
