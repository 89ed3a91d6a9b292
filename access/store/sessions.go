package store

import (
	"fmt"
	"net/http"
	"time"

	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/api/errs"
)

// EndSession makes all machines refuse the browser session of r's caller, which would last until expires. It does
// nothing if the caller has no session, or if the master runs without certificates. Only the leader can do this.
//
// Errors: errs.Exhausted; errs.Unavailable.
func (a *API) EndSession(r *http.Request, expires time.Time) error {
	c := guard.Caller(r.Context())
	if c.Session == "" || a.store == nil {
		return nil
	}
	if !a.mayChangeNow("sessions of "+c.Principal, maxLogouts) {
		return fmt.Errorf("you have logged out too often; try again in a minute: %w", errs.Exhausted)
	}
	return a.change(r, directory.EndSession(c.Session, expires), "log out")
}
