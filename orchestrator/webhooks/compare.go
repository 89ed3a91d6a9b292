package webhooks

import (
	"net/http"

	"mezzo/access"
	api "mezzo/api/mezzo/webhooks"
	"mezzo/internal/httpserve"
	"mezzo/orchestrator/webhooks/core"
)

// serveComparison tells whether a webhook, which may have stopped, has some address. It sends nothing to the receiver.
func (t *term) serveComparison(w http.ResponseWriter, r *http.Request) error {
	var a api.Addition
	if err := readBody(w, r, &a); err != nil {
		return err
	}
	name, err := t.authorize(w, r, a.Team, access.ManageServices)
	if name == "" {
		return err
	}
	if err := a.Complete(); err != nil {
		return err
	}
	var answer api.Comparison
	if one := t.find(name); one != nil {
		err = one.change(func(c *core.Team) error {
			if h := c.HookOrOrphan(a.Name); h != nil {
				address, _ := one.open(h.Name, h.Sealed) // an address that can't be opened differs from all
				answer.Same = address == a.Address
			}
			return nil
		})
	}
	if err != nil {
		return err
	}
	return httpserve.JSON(w, r, answer)
}
