package access

import (
	"fmt"
	"strings"

	"mezzo/internal/errs"
)

// Level is an access level: a predefined set of permissions that spares operators from writing ACL
// rules. Policy consults a caller's level only when no rule matches.
type Level string

// The access levels. Operator includes Viewer and Framework, and Admin includes Operator.
const (
	Viewer    Level = "viewer"    // sees everything but sandboxes, secrets and the masters' logs
	Framework Level = "framework" // runs tasks; views and removes only its own objects
	Operator  Level = "operator"  // everything except adminOnly actions and using others' secrets
	Admin     Level = "admin"     // everything
)

// Levels lists all levels, from the least to the most powerful.
var Levels = []Level{Viewer, Framework, Operator, Admin}

// ParseLevel returns the level of that name.
//
// Errors: errs.Invalid; the text lists the valid names.
func ParseLevel(name string) (Level, error) {
	names := make([]string, len(Levels))
	for i, l := range Levels {
		if string(l) == name {
			return l, nil
		}
		names[i] = string(l)
	}
	return "", fmt.Errorf("access level %q is not one of %s: %w", name, strings.Join(names, ", "), errs.Invalid)
}

// grant is the set of objects on which a level allows an action.
type grant uint8

const (
	none     grant = iota
	own            // objects that the caller owns
	ownRoles       // the default role, the role with the caller's name, and the roles below that
	notRoot        // users other than root
	all
)

// adminOnly contains the actions with which a caller could take over machines.
var adminOnly = map[Action]bool{UseHost: true, RegisterAgents: true, ManageAuthority: true}

// viewerGrants and frameworkGrants list the permissions of the Viewer and Framework levels.
// Actions that are not listed are forbidden.
var (
	viewerGrants = map[Action]grant{
		GetEndpoints: all, GetQuotas: all, ViewRoles: all, ViewFlags: all,
		ViewFrameworks: all, ViewTasks: all, ViewExecutors: all, ViewContainers: all,
		ViewStandaloneContainers: all, ViewResourceProviders: all,
		GetMaintenanceSchedules: all, GetMaintenanceStatuses: all,
	}
	frameworkGrants = map[Action]grant{
		RegisterFrameworks: ownRoles, RunTasks: all, UseVolumes: own,
		// A framework counts as the owner of the resources that it was offered; see Operation.
		ReserveResources: own, CreateVolumes: own, ResizeVolumes: own,
		CreateBlockDisks: own, DestroyBlockDisks: own, CreateMountDisks: own, DestroyMountDisks: own, DestroyRawDisks: own,
		UnreserveResources: own, DestroyVolumes: own, TeardownFrameworks: own,
		GetEndpoints: all, GetQuotas: all, ViewRoles: all, GetMaintenanceSchedules: all, GetMaintenanceStatuses: all,
		ViewFrameworks: own, ViewTasks: own, ViewExecutors: own, ViewContainers: own, AccessSandboxes: own,
		LaunchNestedContainersAsUser: notRoot, LaunchNestedContainersUnderParent: own,
		LaunchNestedSessionsAsUser: notRoot, LaunchNestedSessionsUnderParent: own,
		KillNestedContainers: own, WaitNestedContainers: own, RemoveNestedContainers: own,
		AttachContainersInput: own, AttachContainersOutput: own,
		PutSecrets: own, ViewSecrets: own, RemoveSecrets: own, UseSecrets: own,
	}
)

// operatorGrant returns the objects on which the level Operator allows action a.
func operatorGrant(a Action) grant {
	switch {
	case adminOnly[a]:
		return none
	case a == UseSecrets:
		return own
	}
	return all
}

// allows reports whether a principal with this level may perform action a on object o.
func (l Level) allows(principal string, a Action, o Object) bool {
	var g grant
	switch l {
	case Admin:
		g = all
	case Operator:
		g = operatorGrant(a)
	case Framework:
		g = frameworkGrants[a]
	case Viewer:
		g = viewerGrants[a]
	}
	switch g {
	case all:
		return true
	case own:
		return principal != "" && o.Owner == principal
	case ownRoles:
		return o.Value == "*" || principal != "" && (o.Value == principal || strings.HasPrefix(o.Value, principal+"/"))
	case notRoot:
		return !isRoot(o.Value)
	default:
		return false
	}
}

// May reports whether this level allows action a on at least some objects.
func (l Level) May(a Action) bool {
	// Probe with an object that satisfies every grant except none: the principal "p" owns it, it is
	// p's own role, and it is not the user root.
	return l.allows("p", a, Object{Value: "p", Owner: "p"})
}
