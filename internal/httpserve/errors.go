package httpserve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/refusal"
)

// ownMark is the key in the header of a response that MarkOwn sets. It has no value, so net/http does not send it.
const ownMark = "Mezzo-Own-Api"

// MarkOwn marks w as the response to a request for mezzo's own API, whose refusals are JSON. A server calls it before
// anything can refuse the request, so that code which both APIs share, such as the check of a login, needs to know no paths.
func MarkOwn(w http.ResponseWriter) { w.Header()[ownMark] = nil }

// IsOwn reports whether MarkOwn was called for w.
func IsOwn(w http.ResponseWriter) bool {
	_, own := w.Header()[ownMark]
	return own
}

// Refuse writes an error response with the given status: a refusal.Refusal after MarkOwn, and otherwise plain text, as Mesos does.
func Refuse(w http.ResponseWriter, status int, format string, args ...any) {
	message := fmt.Sprintf(format, args...)
	if IsOwn(w) {
		RefuseWith(w, status, refusal.Refusal{Problems: []refusal.Problem{{Message: message}}})
	} else {
		http.Error(w, message, status)
	}
}

// RefuseWith writes an error response of mezzo's own API that may have several problems.
func RefuseWith(w http.ResponseWriter, status int, r refusal.Refusal) {
	w.Header().Del("Content-Length") // of the answer that has failed
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(r) // the caller is gone
}

// SetReason adds a reason code, unless it is empty, to the refusal that the caller writes next.
func SetReason(w http.ResponseWriter, code reasons.Code) {
	if code != "" {
		w.Header().Set(reasons.Header, string(code))
	}
}

// Explain adds the reason of err and its reason code to the refusal that the caller writes next. A status alone can't tell errs.Exists
// from errs.Conflict, and Mesos's API uses one status for even more classes.
func Explain(w http.ResponseWriter, err error) {
	SetReason(w, reasons.Of(err))
	if reason := failure.Of(err); reason != failure.Unknown {
		w.Header().Set(failure.Header, string(reason))
	}
}

// Fail refuses a request with the text and the reasons of err, and the status of its class.
func Fail(w http.ResponseWriter, err error) {
	Explain(w, err)
	Refuse(w, Status(refusal.Own, err), "%s", errs.Text(err))
}

// Status returns the HTTP status for err in a dialect. An ended context counts as errs.Unavailable.
func Status(d refusal.Dialect, err error) int {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		err = errors.Join(err, errs.Unavailable)
	}
	return d.Status(err)
}
