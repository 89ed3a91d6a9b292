package cli

import (
	"context"
	"fmt"
	"maps"
	"math"
	"net/url"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"mezzo/api/views"
	"mezzo/client"
)

// This file reads /views, from which commands learn all that they show of the cluster. So they show the same rows as
// the web page, and fetch only those.

// view returns an answer of /views that has all changes that were made before the call, also those of earlier commands.
// query may be nil.
func view[T any](ctx context.Context, op *operator, name string, query url.Values) (*T, error) {
	current := url.Values{"current": {"true"}}
	maps.Copy(current, query)
	return client.View[T](ctx, op.client, name, current)
}

// suspectServer explains the error of a request that a master never answers with 404.
func suspectServer(err error) error {
	if isNotFound(err) {
		return fmt.Errorf("%w, so this program is not a master", err)
	}
	return err
}

// inParallel calls f for each number below n, and waits for these calls. Requests that run at the same time share one update
// of the leader's index.
func inParallel(n int, f func(i int)) {
	const maxRequests = 32
	var group errgroup.Group
	group.SetLimit(maxRequests)
	for i := range n {
		group.Go(func() error {
			f(i)
			return nil
		})
	}
	_ = group.Wait() // always nil
}

// everything is the limit with which readList reads all pages.
const everything = client.Everything

// readList returns the first limit items of a list of /views.
func readList[T any](ctx context.Context, op *operator, name string, query url.Values, limit int) (*views.List[T], error) {
	list, err := client.List[T](ctx, op.client, name, query, limit)
	return list, suspectServer(err)
}

// listFlags are the flags of a command that prints a list of /views.
type listFlags struct {
	filter string
	limit  uint
}

// taskRows is the default of --limit for tasks. It keeps the answer below 100 kB.
const taskRows = 100

func (f *listFlags) add(cmd *cobra.Command, limit uint) {
	cmd.Flags().StringVar(&f.filter, "filter", "", "show only rows whose names, IDs or state contain all these `words`")
	cmd.Flags().UintVar(&f.limit, "limit", limit, "show at most this `number` of rows; 0 shows all")
	for _, flag := range []string{"filter", "limit"} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
}

// readRows is readList with the user's flags. query may be nil.
func readRows[T any](ctx context.Context, op *operator, f listFlags, name string, query url.Values) (*views.List[T], error) {
	filtered := url.Values{"q": {f.filter}}
	maps.Copy(filtered, query)
	return readList[T](ctx, op, name, filtered, int(min(f.limit, math.MaxInt32)))
}

// printList prints list as JSON, or its items with table. It then tells the user what the list lacks. noun names the items.
func printList[T any](op *operator, o *options, noun string, list *views.List[T], table func([]T) error) error {
	defer reportMissing(op.progress, noun, list)
	if o.json() {
		return op.printAny(list)
	}
	return table(list.Items)
}

// reportMissing prints why list may lack items, if it may.
func reportMissing[T any](print func(format string, args ...any), noun string, list *views.List[T]) {
	if list.Next != "" {
		print("this shows %d of %d %s; narrow the list with --filter, or show all with --limit=0", len(list.Items), list.Total, noun)
	}
	warnIncomplete(print, list.Incomplete)
}

// warnIncomplete prints the field Incomplete of an answer, unless it is empty.
func warnIncomplete(print func(format string, args ...any), why string) {
	if why != "" {
		print("this may be incomplete. %s", oneLine(why))
	}
}
