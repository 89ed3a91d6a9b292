package httpserve

import (
	"errors"
	"fmt"
	"net/http"
)

// Refuse writes an error response with the given status and a plain-text explanation.
func Refuse(w http.ResponseWriter, status int, format string, args ...any) {
	http.Error(w, fmt.Sprintf(format, args...), status)
}

// Statuses maps classes of errors to HTTP statuses. Master and agent each have their own, because
// they differ in Mesos.
type Statuses []struct {
	Class  error
	Status int
}

// Of returns the status of the first class that err belongs to, or 500 if there is none.
func (s Statuses) Of(err error) int {
	for _, entry := range s {
		if errors.Is(err, entry.Class) {
			return entry.Status
		}
	}
	return http.StatusInternalServerError
}
