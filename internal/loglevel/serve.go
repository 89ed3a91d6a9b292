package loglevel

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/flags"
)

// ErrFixed is returned by SetFor if the process has no adjustable Level.
var ErrFixed = fmt.Errorf("the logging level of this process cannot be changed: %w", errs.Unsupported)

// SetFor implements the operator call SET_LOGGING_LEVEL: it raises the verbosity for the given
// duration. Unlike Set, it may be called on a nil Level, and then returns ErrFixed.
func (l *Level) SetFor(verbosity uint32, duration time.Duration) error {
	if l == nil {
		return ErrFixed
	}
	return l.Set(verbosity, duration)
}

// Get implements the operator call GET_LOGGING_LEVEL. It returns the verbosity that was last set, or
// 0 if that has expired or l is nil.
func (l *Level) Get() uint32 {
	if l == nil {
		return 0
	}
	return l.Verbosity()
}

// Serve serves /logging/toggle. Without a query it answers with the verbosity. With
// level=3&duration=30secs it sets the verbosity for that duration. It reports whether it set the verbosity.
//
// Source: 3rdparty/libprocess/src/logging.cpp.
func Serve(w http.ResponseWriter, r *http.Request, l *Level) (changed bool) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodPost {
		w.Header().Set("Allow", "GET, HEAD, POST")
		http.Error(w, "expecting GET or POST, not "+r.Method, http.StatusMethodNotAllowed)
		return false
	}
	q := r.URL.Query()
	if !Changes(r) {
		fmt.Fprintln(w, l.Get())
		return false
	}
	verbosity, err := strconv.ParseUint(q.Get("level"), 10, 32)
	if err != nil {
		http.Error(w, fmt.Sprintf("level %q is not a number", q.Get("level")), http.StatusBadRequest)
		return false
	}
	duration, err := flags.ParseDuration(q.Get("duration"))
	if err != nil {
		http.Error(w, fmt.Sprintf("duration %q: %v", q.Get("duration"), err), http.StatusBadRequest)
		return false
	}
	err = l.SetFor(uint32(verbosity), duration)
	switch {
	case errors.Is(err, errs.Unsupported):
		http.Error(w, errs.Text(err), http.StatusNotImplemented)
	case err != nil:
		http.Error(w, errs.Text(err), http.StatusBadRequest)
	}
	return err == nil
}

// Changes reports whether a request to Serve would change the level rather than read it.
func Changes(r *http.Request) bool {
	q := r.URL.Query()
	return q.Has("level") || q.Has("duration")
}
