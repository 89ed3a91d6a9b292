package task

// This file lets `mezzo cp` copy the results of a job that has succeeded, or of a whole array. Such a copy is complete, or it fails.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/internal/results"
)

// maxIndexesText limits the characters of a list of indexes in a message.
const maxIndexesText = 400

// collection is the result of `mezzo cp ARRAY:PATH DEST -o json`.
type collection struct {
	*results.Report
	Complete bool             `json:"complete"`
	Missing  []missingResults `json:"missing"`
}

type missingResults struct {
	results.Missing
	NextStep string `json:"next_step"`
}

// collectArray implements `mezzo cp` for an array or a gang, which the user has named ref.
func collectArray(ctx context.Context, op *cmdutil.Operator, ref string, r results.Request, asJSON bool) error {
	source := r.Path
	var found bool
	if r.Path, found = inSandbox(source, sandboxInImage); !found {
		return failure.Invalid.Errorf("%s is not in the sandbox, which is all that an element leaves behind. "+
			"Let the job write to $MESOS_SANDBOX, and name a path relative to that", source)
	}
	report, err := results.Collect(ctx, op, r)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = fmt.Errorf("the disk of %s is full: %w; free some space, and repeat this command, which fetches only the rest", r.Dir, err)
	}
	if err != nil {
		return output.Untrusted(err)
	}
	if !report.SetAside.IsZero() {
		op.Progress("moved the earlier folders of %s to %s/%s", indexesText(report.SetAside), r.Dir, results.EarlierDir)
	}
	have := report.Fetched + report.Present
	all := collection{Report: report, Complete: have == report.Elements, Missing: []missingResults{}}
	var problems strings.Builder
	advice := sync.OnceValue(func() *results.Advice { return results.Advise(ctx, op, r.Array, ref) })
	for _, m := range report.Missing {
		what, next := describeCause(m.Cause, advice(), source)
		all.Missing = append(all.Missing, missingResults{m, next})
		fmt.Fprintf(&problems, "\n  %s: %s\n", what, indexesText(m.Indexes))
		if m.Example != "" {
			fmt.Fprintf(&problems, "    element %d: %s\n", m.Indexes.At(0), output.OneLine(m.Example))
		}
		fmt.Fprintf(&problems, "    %s", next)
	}
	if asJSON {
		err = op.PrintAny(all)
	} else {
		_, err = fmt.Fprintf(op.Out, "%s has the results of %d of %s; fetched %d now (%s)\n",
			r.Dir, have, output.Counted(report.Elements, "element"), report.Fetched, readable.Bytes(float64(report.Bytes)))
	}
	if err != nil || all.Complete {
		return err
	}
	return failure.Failed.Errorf("the results of %s are missing:%s\nThen repeat this command, which fetches only the rest",
		output.Counted(report.Elements-have, "element"), problems.String())
}

// indexesText returns a list such as "1,3,7-9", which is abridged if it is long.
func indexesText(indexes services.IndexSet) string {
	text := indexes.String()
	if len(text) <= maxIndexesText {
		return text
	}
	return fmt.Sprintf("%s,… (%d in all; -o json lists them)", text[:strings.LastIndexByte(text[:maxIndexesText], ',')], indexes.Len())
}

// describeCause returns the heading and the next step for missing results of a job.
func describeCause(cause results.Cause, advice *results.Advice, source string) (what, next string) {
	switch cause {
	case results.Failed:
		return "failed", advice.Why(advice.Failed)
	case results.Lost:
		return "lost with their machine", advice.For(advice.Lost)
	case results.Unfinished:
		return "unfinished", advice.For(advice.Unfinished)
	case results.Unreachable:
		return "machine unreachable", "`mezzo agents` shows when it is back; otherwise " + advice.For(advice.Unreachable)
	case results.Gone:
		return "files gone", advice.For(advice.Gone)
	case results.NoSuchPath:
		return "succeeded without " + output.ShellWord(source), advice.Command("cp", ":. DIR", "copies all that is in the sandbox")
	case results.Special:
		return "special files", "--skip-special leaves such files out, and --all-links copies all symlinks"
	case results.InTheWay:
		return "folder in the way", "move or remove these folders"
	case results.Uncopied:
	}
	return "copy failed", "correct the cause, or name a path that avoids it"
}

// copyResults passes the archive of source in the sandbox of a single job, which has succeeded, to unpack. skipped reports afterwards
// whether unpack has left out a file that the user has not agreed to skip.
func copyResults(
	ctx context.Context, op *cmdutil.Operator, job *services.OneOff, ref, source string, links results.Links,
	unpack func(io.Reader) error, skipped func() bool,
) error {
	name, found := inSandbox(source, sandboxInImage)
	if !found { // Only the task's record tells the path of a sandbox without an image.
		t, err := resolve.FindArchived(ctx, op, resolve.TaskIDOf(job), notInSandbox(ref, source))
		if err != nil {
			return err
		}
		if name, found = inSandbox(source, t.Sandbox); !found {
			return notInSandbox(ref, source)
		}
	}
	err := results.Download(ctx, op, job, name, links, unpack)
	if err == nil && skipped() {
		err = &results.MissingError{Cause: results.Special, Err: failure.Failed.Errorf("the copy lacks the files that were skipped")}
	}
	missing, ok := errors.AsType[*results.MissingError](err)
	if !ok || missing.Cause == results.Uncopied {
		return err
	}
	_, next := describeCause(missing.Cause, results.Advise(ctx, op, job, ref), name)
	return fmt.Errorf("the results of %s: %w; %s", ref, err, next)
}
