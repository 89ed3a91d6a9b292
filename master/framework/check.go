package framework

import (
	"fmt"
	"math"
	"time"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/sorted"
	"mezzo/master/constraint"
	"mezzo/master/registry"
)

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}

// Description is the configuration that a framework sends in SUBSCRIBE and UPDATE_FRAMEWORK.
type Description struct {
	Info        *v1.FrameworkInfo
	Suppressed  []string // the roles for which it wants no offers
	Constraints *scheduler.OfferConstraints
	Compiled    map[string]*constraint.Constraint // the result of constraint.Compile for Constraints
	Refused     []Refusal                         // the roles of Info that it may not use, in their order; at most MaxRefused
}

// ID returns the framework's ID, or "" if it has none yet.
func (d Description) ID() ids.FrameworkID { return ids.FrameworkID(d.Info.GetId().GetValue()) }

// Roles returns the roles that the framework asks for.
func (d Description) Roles() []string { return rolesOf(d.Info) }

// check validates d. allowsRole reports whether a role may be used in this cluster, and allowsRoot
// is whether frameworks may run as root.
func (d Description) check(allowsRole func(string) bool, allowsRoot bool) error {
	if err := bounds.Framework.Check(d.Info); err != nil { // limits the size
		return err
	}
	if err := CheckInfo(d.Info); err != nil {
		return err
	}
	if err := d.checkRoles(allowsRole); err != nil {
		return err
	}
	if id := d.Info.GetId().GetValue(); id != "" {
		if err := ids.Validate("framework", id); err != nil {
			return err
		}
	}
	if d.Info.GetUser() == "root" && !allowsRoot {
		return invalid("user \"root\" may not run frameworks here (--root_submissions)")
	}
	return nil
}

// CheckInfo checks the rules that apply to every FrameworkInfo, whether it comes from a scheduler, an agent or the registry.
//
// Errors: errs.Invalid.
func CheckInfo(info *v1.FrameworkInfo) error {
	switch multi := isMultiRole(info); {
	case multi && info.Role != nil:
		return invalid("role is set, but a framework with MULTI_ROLE must use roles")
	case !multi && len(info.GetRoles()) > 0:
		return invalid("roles are set, but a framework without MULTI_ROLE must use role")
	}
	seen := map[string]bool{}
	for _, role := range rolesOf(info) {
		if err := resources.ValidateRole(role); err != nil {
			return err
		}
		if seen[role] {
			return invalid("role %q is listed twice", role)
		}
		seen[role] = true
	}
	// The timeout must fit in a time.Duration. The negated form also rejects NaN.
	if t := info.GetFailoverTimeout(); !(t >= 0 && t*float64(time.Second) < math.MaxInt64) {
		return invalid("failover_timeout %v must be between 0 seconds and 292 years", t)
	}
	if err := registry.CheckSize(info); err != nil {
		return fmt.Errorf("description: %w", err)
	}
	for _, role := range sorted.Keys(info.GetOfferFilters()) {
		if _, err := minAllocatable(info.GetOfferFilters()[role]); err != nil {
			return fmt.Errorf("offer filter of role %q: %w", role, err)
		}
	}
	return nil
}

// checkRoles checks that the cluster allows the framework's roles, and that the suppressed roles and the offer
// constraints name only roles of the framework.
func (d Description) checkRoles(allows func(string) bool) error {
	roles := rolesOf(d.Info)
	for _, role := range roles {
		if !allows(role) && !d.refuses(role) {
			return UnlistedRole(role)
		}
	}
	hasRole := setOf(roles)
	for _, role := range d.Suppressed {
		if !hasRole[role] {
			return invalid("suppressed role %q is not one of the framework's roles", role)
		}
	}
	for _, role := range sorted.Keys(d.Constraints.GetRoleConstraints()) {
		if !hasRole[role] {
			return invalid("offer constraints are for role %q, which is not one of the framework's", role)
		}
	}
	return nil
}

// UnlistedRole returns the error for a role that the cluster does not allow.
func UnlistedRole(role string) error {
	return invalid("role %q is not one of the master's --roles", role)
}

// checkImmutable returns an error if info changes the framework's principal, user or checkpoint setting.
func (f *Framework) checkImmutable(info *v1.FrameworkInfo) error {
	for _, field := range []struct {
		name    string
		changed bool
	}{
		{"principal", info.GetPrincipal() != f.Info.GetPrincipal()},
		{"user", info.GetUser() != f.Info.GetUser()},
		{"checkpoint", info.GetCheckpoint() != f.Info.GetCheckpoint()},
	} {
		if field.changed {
			return invalid("%s of a framework cannot change", field.name)
		}
	}
	return nil
}
