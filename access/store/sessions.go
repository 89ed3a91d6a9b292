package store

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
)

// EndSession makes all machines refuse the browser session of r's caller, or else its login, which would last until expires. It does
// nothing if the caller has neither, or if the master runs without certificates. Only the leader can do this.
//
// Errors: errs.Exhausted; errs.Unavailable.
func (a *API) EndSession(r *http.Request, expires time.Time) error {
	c := guard.Caller(r.Context())
	id := cmp.Or(c.Session, c.Login)
	if id == "" || a.store == nil {
		return nil
	}
	if !a.mayChangeNow("sessions of "+c.Principal, maxLogouts) {
		return fmt.Errorf("you have logged out too often; try again in a minute: %w", errs.Exhausted)
	}
	return a.change(r, directory.EndSession(id, expires), audit.Do("logout", "account", c.Principal))
}
