package access

import (
	"cmp"
	"fmt"
	"strings"

	"mezzo/api/errs"
)

// Level is an access level: a predefined set of permissions that spares operators from writing ACL
// rules. Policy consults a caller's level only when no rule matches.
type Level string

// The access levels. Operator includes Viewer, Member and Framework, and Admin includes Operator.
const (
	Viewer    Level = "viewer"    // sees everything but sandboxes, secrets and the masters' logs
	Member    Level = "member"    // a person or a pipeline: works with the things of its teams, and nothing else
	Framework Level = "framework" // runs tasks; views and removes only its own objects, and those of its teams
	Operator  Level = "operator"  // everything except taking over machines (adminOnly) and using others' secrets and services
	Admin     Level = "admin"     // everything
)

// Levels lists all levels, from the least to the most powerful.
var Levels = []Level{Viewer, Member, Framework, Operator, Admin}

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

// scope is the set of objects on which a level allows an action.
type scope uint8

const (
	noObjects    scope = iota
	ownObjects         // see Policy.Owns
	ownRoles           // those of the caller's teams; for a framework also *, the role with its name, and those below that
	nonRootUsers       // users other than root
	highPorts          // ports from 1024
	hostNetwork        // the feature HostNetwork
	allObjects
)

// adminOnly contains the actions with which a caller could take over machines, or look into them.
var adminOnly = map[Action]bool{RegisterAgents: true, ManageAuthority: true, ManageAccess: true, Diagnose: true}

// These tables list the permissions of the Viewer, Member and Framework levels.
// Actions that are not listed are forbidden.
var (
	viewerGrants = map[Action]scope{
		GetEndpoints: allObjects, GetQuotas: allObjects, ViewRoles: allObjects, ViewFlags: allObjects,
		ViewFrameworks: allObjects, ViewTasks: allObjects, ViewExecutors: allObjects, ViewContainers: allObjects,
		ViewStandaloneContainers: allObjects, ViewResourceProviders: allObjects, ViewServices: allObjects,
		GetMaintenanceSchedules: allObjects, GetMaintenanceStatuses: allObjects,
	}
	memberGrants = map[Action]scope{
		RegisterFrameworks: ownRoles, RunTasks: allObjects, UseVolumes: ownObjects, PublishPorts: highPorts,
		DestroyVolumes: ownObjects, TeardownFrameworks: ownObjects,
		GetEndpoints: allObjects, GetQuotas: ownRoles, ViewRoles: ownRoles, // Policy adds the roles that rules give it
		GetMaintenanceSchedules: allObjects, GetMaintenanceStatuses: allObjects,
		ViewFrameworks: ownObjects, ViewTasks: ownObjects, ViewExecutors: ownObjects,
		ViewContainers: ownObjects, AccessSandboxes: ownObjects,
		LaunchNestedContainersAsUser: nonRootUsers, LaunchNestedContainersUnderParent: ownObjects,
		LaunchNestedSessionsAsUser: nonRootUsers, LaunchNestedSessionsUnderParent: ownObjects,
		KillNestedContainers: ownObjects, WaitNestedContainers: ownObjects, RemoveNestedContainers: ownObjects,
		AttachContainersInput: ownObjects, AttachContainersOutput: ownObjects,
		PutSecrets: ownObjects, ViewSecrets: ownObjects, RemoveSecrets: ownObjects, UseSecrets: ownObjects,
		PutUploads: ownObjects, ViewUploads: ownObjects, UseUploads: ownObjects, RemoveUploads: ownObjects,
		ViewServices: ownObjects, ManageServices: ownObjects, ScrapeMetrics: ownObjects,
	}
	// A framework has memberGrants too. It owns the resources that it was offered, and the reservations that it created.
	frameworkGrants = map[Action]scope{
		ReserveResources: ownObjects, UnreserveResources: ownObjects, CreateVolumes: ownObjects, ResizeVolumes: ownObjects,
		CreateBlockDisks: ownObjects, DestroyBlockDisks: ownObjects,
		CreateMountDisks: ownObjects, DestroyMountDisks: ownObjects, DestroyRawDisks: ownObjects,
	}
)

// operatorGrant returns the objects on which the level Operator allows action a.
func operatorGrant(a Action) scope {
	switch {
	case adminOnly[a]:
		return noObjects
	case a == UseHost: // with the other features, a task could take over its machine
		return hostNetwork
	case a == PutUploads || a == UseUploads: // replacing an image would run code with its owner's secrets
		return ownObjects
	case a == UseSecrets, a == ManageServices:
		return ownObjects
	}
	return allObjects
}

// scope returns the objects on which this level allows action a.
func (l Level) scope(a Action) scope {
	if a == ReachAddresses { // only rules grant it: it depends on the tenant, not on the caller that starts a task
		return noObjects
	}
	switch l {
	case Admin:
		return allObjects
	case Operator:
		return operatorGrant(a)
	case Framework:
		return cmp.Or(frameworkGrants[a], memberGrants[a])
	case Member:
		return memberGrants[a]
	case Viewer:
		return viewerGrants[a]
	}
	return noObjects
}

// levelAllows reports whether the level of c allows n.
func (p *Policy) levelAllows(c Caller, n Need) bool {
	switch c.Level.scope(n.Action) {
	case allObjects:
		return true
	case ownObjects:
		return p.Owns(c, n.Object.Owner)
	case ownRoles:
		return p.ownsRole(c, n.Object.Value)
	case highPorts:
		return !isLowPort(n.Object.Value)
	case hostNetwork:
		return n.Object.Value == HostNetwork
	case nonRootUsers:
		return !isRoot(n.Object.Value)
	default:
		return false
	}
}

// May reports whether this level allows action a on at least some objects.
func (l Level) May(a Action) bool { return l.scope(a) != noObjects }
