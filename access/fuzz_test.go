package access_test

import (
	"testing"

	"mezzo/access"
)

// FuzzRules: no file makes the parser or a decision panic.
func FuzzRules(f *testing.F) {
	f.Add(example, "web", "eng/ads")
	f.Add(`{"view_roles": [{"principals": {"type": "ANY"}, "roles": {"values": ["%", "/%", ""]}}]}`, "", "")
	f.Fuzz(func(t *testing.T, text, principal, object string) {
		r, err := access.ParseRules([]byte(text))
		if err != nil {
			return
		}
		p := access.NewPolicy(r)
		for _, a := range []access.Action{access.RegisterFrameworks, access.RunTasks, access.ViewRoles} {
			c := access.Caller{Principal: principal}
			if p.AllowsAll(c, a) && !p.Allows(c, access.Need{Action: a, Object: access.Object{Value: object}}) {
				t.Errorf("%q may do %s to all, but not to %q", principal, a, object)
			}
		}
	})
}

// FuzzCredentials: no file makes the parser panic, or lets somebody in without a principal and a secret.
func FuzzCredentials(f *testing.F) {
	f.Add("web w\nads a", "web", "w")
	f.Add(`{"credentials": [{"principal": "ann", "certificate": true, "access": "admin"}]}`, "ann", "")
	f.Fuzz(func(t *testing.T, text, principal, secret string) {
		logins, err := access.ParseCredentials([]byte(text), access.Framework)
		if err != nil {
			return
		}
		if c, ok := logins.Login(principal, secret); ok && (principal == "" || secret == "" || c.Principal != principal || c.Level == "") {
			t.Errorf("%q logs in with %q as %+v", principal, secret, c)
		}
	})
}
