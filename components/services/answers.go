package services

import (
	"fmt"
	"net/http"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/ledger"
	api "mezzo/api/services"
	"mezzo/internal/lanes"
)

const (
	// maxReads is how many answers to a GET one account computes at a time.
	maxReads = 4
	// smallAnswerBytes is the size up to which the answer to a change is free.
	smallAnswerBytes = 8 << 10
)

// answers bounds the memory of an account's answers. A small request can get an answer of many megabytes.
//
// Reads take turns until they begin to write, and the master charges them from then on. The master does not charge the answer
// to a change, because it must not refuse that answer. So this type charges it, and refuses the account's next change instead.
type answers struct {
	reads  *lanes.Lanes   // by account
	unread *ledger.Shared // the bytes of the answers to changes
}

func newAnswers() answers {
	return answers{lanes.New(maxReads), ledger.NewShared(ledger.Limit{
		What: "unread answers to changes of services", Unit: ledger.Bytes, Each: 32 << 20, Total: 256 << 20, OpenToAnonymous: true,
		Fix: "close the slow clients",
	})}
}

// begin returns the writer for the answer to r. The caller must call done at the end. The callers of an open cluster
// share one account, and don't wait.
//
// Errors: errs.Unavailable if the request ends.
func (a answers) begin(w http.ResponseWriter, r *http.Request, path string) (_ http.ResponseWriter, done func(), err error) {
	account := guard.Account(r.Context())
	switch {
	case r.Method != http.MethodGet:
		return &changeWriter{w, a.unread, account}, func() {}, nil
	case account == "", path == api.OneOffPath, path == api.OneOffWatchPath: // the state of one job is small
		return w, func() {}, nil
	case path == api.DrainPath || path == api.DrainProgressPath: // a plan takes long, and beginDrainRequest limits both
		return w, func() {}, nil
	}
	if done, err = a.reads.Enter(r.Context(), account); err != nil {
		return w, nil, fmt.Errorf("the request ended while it waited for others of its account: %w", errs.Unavailable)
	}
	return &readWriter{w, done}, done, nil
}

// checkRoom returns an errs.Exhausted if w is for the answer to a change, and the account has too many unread answers.
func (a answers) checkRoom(w http.ResponseWriter) error {
	if c, ok := w.(*changeWriter); ok {
		return a.unread.Check(c.account, 1)
	}
	return nil
}

// readWriter ends a turn at the first Write.
type readWriter struct {
	http.ResponseWriter
	leave func() // idempotent
}

func (w *readWriter) Write(b []byte) (int, error) {
	w.leave()
	return w.ResponseWriter.Write(b)
}

// Unwrap serves http.ResponseController.
func (w *readWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// changeWriter charges a large Write until the client has read it.
type changeWriter struct {
	http.ResponseWriter
	unread  *ledger.Shared
	account string
}

func (w *changeWriter) Write(b []byte) (int, error) {
	if n := int64(len(b)); n > smallAnswerBytes {
		w.unread.Add(w.account, n)
		defer w.unread.Add(w.account, -n)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap serves http.ResponseController.
func (w *changeWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
