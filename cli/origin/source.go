package origin

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"mezzo/api/mezzo/services"
)

// gitIn runs git in a directory. It returns the output, and whether git has succeeded.
func gitIn(ctx context.Context, dir string, args ...string) (string, bool) {
	return gitWith(ctx, dir, nil, args...)
}

// gitWith is gitIn with another environment, unless env is nil.
func gitWith(ctx context.Context, dir string, env []string, args ...string) (string, bool) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir, cmd.Env = dir, env
	cmd.WaitDelay = time.Second // ssh may outlive git, and keep its output open
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err == nil
}

// SourceOf returns the commit of the checkout that has dir. It is empty if there is none, or if git is missing.
func SourceOf(ctx context.Context, dir string) services.Source {
	commit, ok := gitIn(ctx, dir, "rev-parse", "--verify", "--quiet", "HEAD")
	if !ok || !(services.Source{Commit: commit}).IsValid() {
		return services.Source{}
	}
	// A new file counts too, because a build may copy it. Unknown is not clean.
	changes, ok := gitIn(ctx, dir, "--no-optional-locks", "status", "--porcelain")
	return services.Source{Commit: commit, Dirty: changes != "" || !ok}
}

// Staleness says why a deployment from the checkout in dir, which is at here, may undo the commit of the running release. It returns ""
// if the checkout has that commit's changes, or if one of the two comes from no checkout.
func Staleness(ctx context.Context, dir string, here services.Source, running *services.Release) string {
	if running == nil || !running.Source.IsValid() {
		return ""
	}
	theirs := running.Source.Commit
	if theirs == "" || here.Commit == "" || theirs == here.Commit {
		return ""
	}
	for _, commit := range amendments(ctx, dir, theirs) {
		if _, isAncestor := gitIn(ctx, dir, "merge-base", "--is-ancestor", commit, here.Commit); isAncestor {
			return ""
		}
	}
	runs := fmt.Sprintf("release %d by %s runs commit %.7s", running.Number, running.User, theirs)
	notAncestor := runs + ", which is not an ancestor of HEAD, so this may undo newer work; merge or rebase first"
	if shallow, _ := gitIn(ctx, dir, "rev-parse", "--is-shallow-repository"); shallow == "true" {
		switch found, ok := inHiddenHistory(ctx, dir, theirs); {
		case found:
			return ""
		case ok:
			return notAncestor
		}
		return runs + ", and this shallow clone can't show that it has those changes, so this may undo newer work; " +
			"run `git fetch --unshallow` first"
	}
	if _, known := gitIn(ctx, dir, "cat-file", "-e", theirs+"^{commit}"); !known {
		return runs + ", which this clone does not know, so this may undo newer work; run `git pull` first"
	}
	// After a rebase or a new commit message, HEAD has the same changes in other commits. This lists the changes that it lacks.
	if lacking, ok := gitIn(ctx, dir, "rev-list", "--cherry-pick", "--right-only", here.Commit+"..."+theirs); ok && lacking == "" {
		return ""
	}
	return notAncestor
}

// amendments returns a commit, and those with which `git commit --amend` has replaced it in this checkout. Their author had its changes.
func amendments(ctx context.Context, dir, commit string) []string {
	all, before := []string{commit}, ""
	log, _ := gitIn(ctx, dir, "reflog", "show", "--no-show-signature", "--format=%H %gs", "HEAD", "--") // empty after an error
	for _, line := range slices.Backward(strings.Split(log, "\n")) {
		after, action, _ := strings.Cut(line, " ")
		if strings.HasPrefix(action, "commit (amend):") && slices.Contains(all, before) {
			all = append(all, after)
		}
		before = after
	}
	return all
}

// fetchPatience limits the wait for the history of a shallow clone.
const fetchPatience = time.Minute

// inHiddenHistory reports whether a commit is among the ancestors of HEAD that a shallow clone has left out. ok is false if it can't tell.
// CI systems make such clones by default. So it fetches the missing commits, without their files, into a temporary repository. The clone
// stays as it is.
func inHiddenHistory(ctx context.Context, dir, commit string) (found, ok bool) {
	oldest, ok := gitIn(ctx, dir, "rev-list", "--max-parents=0", "HEAD")
	if !ok {
		return false, false
	}
	for _, first := range strings.Fields(oldest) {
		text, _ := gitIn(ctx, dir, "cat-file", "commit", first)
		if header, _, _ := strings.Cut(text, "\n\n"); strings.Contains(header, "\nparent "+commit+"\n") {
			return true, true
		}
	}
	temp, err := os.MkdirTemp("", "mezzo-history")
	if err != nil {
		return false, false
	}
	defer os.RemoveAll(temp)
	ctx, cancel := context.WithTimeout(ctx, fetchPatience)
	defer cancel()
	// The clone's settings may have a token, so they travel in the environment, and not in arguments.
	settings, _ := gitIn(ctx, dir, "config", "--local", "--includes", "--null", "--get-regexp",
		`^(remote\.origin\.url$|http\.|credential\.|url\.|core\.sshcommand$)`)
	pairs := strings.FieldsFunc(settings, func(r rune) bool { return r == 0 })
	env := append(os.Environ(), "GIT_DIR="+temp, "GIT_TERMINAL_PROMPT=0")
	inherited, _ := strconv.Atoi(os.Getenv("GIT_CONFIG_COUNT"))
	for i, pair := range pairs {
		key, value, _ := strings.Cut(pair, "\n")
		env = append(env, fmt.Sprintf("GIT_CONFIG_KEY_%d=%s", inherited+i, key), fmt.Sprintf("GIT_CONFIG_VALUE_%d=%s", inherited+i, value))
	}
	env = append(env, fmt.Sprint("GIT_CONFIG_COUNT=", inherited+len(pairs)))
	var history string
	for _, args := range [][]string{
		{"init", "--bare"},
		append([]string{"fetch", "--no-tags", "--filter=tree:0", "origin"}, strings.Fields(oldest)...),
		append([]string{"rev-list"}, strings.Fields(oldest)...),
	} {
		if history, ok = gitWith(ctx, dir, env, args...); !ok {
			return false, false
		}
	}
	return strings.Contains(history, commit), true
}
