package results

import (
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/internal/pause"
)

// Request says what Collect copies.
type Request struct {
	Array *services.OneOff // an array or a gang
	Path  string           // clean, and relative to each element's sandbox
	Dir   string           // the destination, which gets a folder for each element
	Links
}

// Links says what a copy does with files that it can't take as they are. Without an option, such a file fails the copy.
type Links struct {
	AllLinks    bool // create the symlinks that lead out of the copy
	SkipSpecial bool // otherwise leave them out, and also devices, pipes and sockets

	PartialOutput bool // copy a job's stdout and stderr even if a part of them is missing
}

// Report is the result of Collect. Fetched, Present and the indexes in Missing add up to Elements.
type Report struct {
	Job      string    `json:"job"` // the array's ID
	Elements int       `json:"elements"`
	Fetched  int       `json:"fetched"` // by this call
	Present  int       `json:"present"` // fetched by an earlier call, and still complete
	Bytes    int64     `json:"bytes"`   // the content of the files that this call has received
	Missing  []Missing `json:"missing"`
	// SetAside lists the elements that have run again, and whose earlier folders this call has moved below EarlierDir.
	SetAside services.IndexSet `json:"set_aside,omitzero"`
}

// Collect copies a path from the successful attempt of each element to the folder Dir/INDEX, unless an earlier call has. A folder
// appears only when it is complete. Missing results are no error: the report lists them.
func Collect(ctx context.Context, op *cmdutil.Operator, r Request) (*Report, error) {
	ends, err := op.Services().ArrayEnds(ctx, r.Array.Team, r.Array.ID)
	if err != nil {
		return nil, err
	}
	whole := &ends.Whole
	dest, err := openDestination(r.Dir, origin{whole.Team, whole.ID, whole.Submitted.UnixMilli(), r.Path}, whole.Array.All(), r.Links)
	if err != nil {
		return nil, err
	}
	defer dest.close()

	report, missing := &Report{Job: whole.ID, Elements: whole.Array.Count}, newTally()
	missing.addAll(Unfinished, ends.Running.Union(ends.Waiting))
	for _, e := range ends.Ends {
		if slices.Contains([]string{"failed", "killed", "error", "dropped"}, e.State) {
			missing.addAll(Failed, e.Indexes)
		} else if !e.Succeeded() {
			missing.addAll(Lost, e.Indexes)
		}
	}
	attempts := slices.DeleteFunc(attemptsOf(ends), func(a attempt) bool {
		if cause := missing.ofGang(whole); cause != "" {
			missing.addAll(cause, services.IndexesOf(a.index))
			return true
		}
		present, err := dest.has(a)
		if present {
			report.Present++
		} else if err != nil {
			missing.add(a.index, err)
		}
		return present || err != nil
	})

	var fetched, bytes atomic.Int64
	var showing sync.WaitGroup
	defer showing.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	showing.Go(func() {
		for pause.For(ctx, progressInterval) == nil {
			op.Progress("fetched %d of %d elements, %s", fetched.Load(), len(attempts), readable.Bytes(float64(bytes.Load())))
		}
	})
	err = visit(ctx, op, attempts, func(ctx context.Context, from *source, a attempt) error {
		return from.download(ctx, a.request(r.Path, r.Links), func(archive io.Reader) error { return dest.add(a, archive, &bytes) })
	}, func(a attempt, err error) {
		if err == nil {
			fetched.Add(1)
		} else {
			missing.add(a.index, err)
		}
	})
	report.Fetched, report.Bytes, report.Missing = int(fetched.Load()), bytes.Load(), missing.list()
	report.SetAside = services.IndexesOf(dest.setAside...)
	return report, err
}

// progressInterval is the time between two lines of progress.
const progressInterval = 2 * time.Second
