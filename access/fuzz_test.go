package access_test

import (
	"testing"

	"mezzo/access"
)

// FuzzRules checks that no ACL file causes a panic, and that AllowsAllObjects implies Allows for any
// object.
func FuzzRules(f *testing.F) {
	f.Add(exampleRules, "web", "eng/ads") // a valid ACL file from access_test.go
	f.Add(`{"view_roles": [{"principals": {"type": "ANY"}, "roles": {"values": ["%", "/%", ""]}}]}`, "", "")
	f.Fuzz(func(t *testing.T, text, principal, object string) {
		r, err := access.ParseRules([]byte(text))
		if err != nil {
			return
		}
		p := access.NewPolicy(r)
		for _, a := range []access.Action{access.RegisterFrameworks, access.RunTasks, access.ViewRoles} {
			c := access.Caller{Principal: principal}
			if p.AllowsAllObjects(c, a) && !p.Allows(c, access.Need{Action: a, Object: access.Object{Value: object}}) {
				t.Errorf("AllowsAllObjects(%q, %s) is true, but object %q is denied", principal, a, object)
			}
		}
	})
}

// FuzzCredentials checks that no credentials file causes a panic or permits a login with an empty
// principal or secret.
func FuzzCredentials(f *testing.F) {
	f.Add("web w\nads a", "web", "w")
	f.Add(`{"credentials": [{"principal": "ann", "certificate": true, "access": "admin"}]}`, "ann", "")
	f.Fuzz(func(t *testing.T, text, principal, secret string) {
		logins, err := access.ParseCredentials([]byte(text), access.Framework)
		if err != nil {
			return
		}
		c, ok := logins.Login(principal, secret)
		if !ok {
			return
		}
		if principal == "" || secret == "" {
			t.Errorf("Login(%q, %q) succeeded despite an empty argument", principal, secret)
		}
		if c.Principal != principal || c.Level == "" { // entries without a level default to Framework
			t.Errorf("Login(%q, %q) = %+v, want that principal with an access level", principal, secret, c)
		}
	})
}
