package access

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mesos/network/request"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/uploads"
)

// Operation returns the permissions that an operation on resources needs, whether a framework or an
// operator requests it. UNRESERVE and DESTROY are authorized by who created the reservation or
// volume, and the others by the resources' role. For launches of tasks, see Launch.
//
// offeredTo is the principal of the framework that was offered the resources; empty for an
// operator's call. That principal counts as the Owner of the resources' role, because the access
// level "framework" lets callers act only on what they own.
func Operation(op *v1.Offer_Operation, offeredTo string) []Need {
	role := func(r *v1.Resource) Object { return Object{Value: roleOf(r), Owner: offeredTo} }
	switch op.GetType() {
	case v1.Offer_Operation_RESERVE:
		return reserveNeeds(op.GetReserve(), offeredTo)
	case v1.Offer_Operation_UNRESERVE:
		return resourceNeeds(UnreserveResources, op.GetUnreserve().GetResources(), reserver)
	case v1.Offer_Operation_CREATE:
		return resourceNeeds(CreateVolumes, op.GetCreate().GetVolumes(), role)
	case v1.Offer_Operation_DESTROY:
		return resourceNeeds(DestroyVolumes, op.GetDestroy().GetVolumes(), creator)
	case v1.Offer_Operation_GROW_VOLUME:
		return resourceNeeds(ResizeVolumes, []*v1.Resource{op.GetGrowVolume().GetVolume()}, role)
	case v1.Offer_Operation_SHRINK_VOLUME:
		return resourceNeeds(ResizeVolumes, []*v1.Resource{op.GetShrinkVolume().GetVolume()}, role)
	case v1.Offer_Operation_CREATE_DISK:
		d := op.GetCreateDisk()
		return diskNeeds(createDiskActions, d.GetTargetType(), role(d.GetSource()))
	case v1.Offer_Operation_DESTROY_DISK:
		source := op.GetDestroyDisk().GetSource()
		return diskNeeds(destroyDiskActions, source.GetDisk().GetSource().GetType(), role(source))
	default:
		return nil
	}
}

// createDiskActions and destroyDiskActions map the type of a resource provider's disk to the action
// that CREATE_DISK and DESTROY_DISK require.
var (
	createDiskActions = map[v1.Resource_DiskInfo_Source_Type]Action{
		v1.Resource_DiskInfo_Source_MOUNT: CreateMountDisks, v1.Resource_DiskInfo_Source_BLOCK: CreateBlockDisks,
	}
	destroyDiskActions = map[v1.Resource_DiskInfo_Source_Type]Action{
		v1.Resource_DiskInfo_Source_MOUNT: DestroyMountDisks, v1.Resource_DiskInfo_Source_BLOCK: DestroyBlockDisks,
		v1.Resource_DiskInfo_Source_RAW: DestroyRawDisks,
	}
)

// diskNeeds returns the Need for creating or destroying a disk of type t. It returns nil if actions lacks that type;
// such an operation is invalid anyway.
func diskNeeds(actions map[v1.Resource_DiskInfo_Source_Type]Action, t v1.Resource_DiskInfo_Source_Type, o Object) []Need {
	if a, ok := actions[t]; ok {
		return []Need{{Action: a, Object: o}}
	}
	return nil
}

// reserveNeeds returns the permissions that a RESERVE needs: ReserveResources for each reservation that it adds, and
// UnreserveResources for each one that it removes by moving resources to another role.
func reserveNeeds(op *v1.Offer_Operation_Reserve, offeredTo string) []Need {
	added, removed := resources.ReservationChanges(op)
	var roles []string
	for _, v := range added {
		roles = append(roles, v.GetRole())
	}
	for _, r := range op.GetResources() { // An invalid RESERVE, which adds nothing, needs a permission, too.
		roles = append(roles, roleOf(r))
	}
	role := func(name string) Object { return Object{Value: name, Owner: offeredTo} }
	principal := func(v *v1.Resource_ReservationInfo) Object { return createdBy(v.GetPrincipal()) }
	return append(resourceNeeds(ReserveResources, roles, role), resourceNeeds(UnreserveResources, removed, principal)...)
}

// resourceNeeds returns the permissions to perform an action on all elements of list, without
// duplicates.
func resourceNeeds[T any](a Action, list []T, object func(T) Object) []Need {
	seen := map[Object]bool{}
	var needs []Need
	for _, r := range list {
		if o := object(r); !seen[o] {
			seen[o] = true
			needs = append(needs, Need{Action: a, Object: o})
		}
	}
	return needs
}

// roleOf returns the role that r is reserved for, or "*" if it is unreserved. Of several stacked
// reservations, the last (innermost) one counts. The legacy format has a single role instead.
func roleOf(r *v1.Resource) string {
	if stack := r.GetReservations(); len(stack) > 0 {
		return stack[len(stack)-1].GetRole()
	}
	return cmp.Or(r.GetRole(), "*")
}

// reserver returns the principal that reserved r, as an Object.
func reserver(r *v1.Resource) Object { return createdBy(reserverOf(r)) }

// creator returns the principal that created the persistent volume r, as an Object.
func creator(r *v1.Resource) Object { return createdBy(r.GetDisk().GetPersistence().GetPrincipal()) }

// createdBy returns the Object for an action whose rules match the principal that created something.
func createdBy(principal string) Object { return Object{Value: principal, Owner: principal} }

// reserverOf returns the principal of r's innermost reservation, in either reservation format.
func reserverOf(r *v1.Resource) string {
	if stack := r.GetReservations(); len(stack) > 0 {
		return stack[len(stack)-1].GetPrincipal()
	}
	return r.GetReservation().GetPrincipal()
}

// CheckClaims returns an error if op creates a reservation or a volume in the name of a principal other than the
// caller. That name later decides who may remove it. If either principal is empty, the check passes.
//
// Errors: errs.Invalid; the text names both principals.
func CheckClaims(principal string, op *v1.Offer_Operation) error {
	check := func(what, claimed string) error {
		if principal == "" || claimed == "" || claimed == principal {
			return nil
		}
		return fmt.Errorf("the %s names the principal %q, but you logged in as %q: %w", what, claimed, principal, errs.Invalid)
	}
	added, _ := resources.ReservationChanges(op.GetReserve())
	for _, v := range added {
		if err := check("reservation", v.GetPrincipal()); err != nil {
			return err
		}
	}
	for _, r := range op.GetCreate().GetVolumes() {
		if err := check("volume", r.GetDisk().GetPersistence().GetPrincipal()); err != nil {
			return err
		}
	}
	return nil
}

// Launch returns the permissions that a task obviously needs: RunTasks for each user that it names for itself and its
// checks, and UseHost for their access to the agent's machine. The agent checks what really runs (see Policy.Grant).
//
// A task that names no user runs as the framework's user, even in a task group whose executor names a different one.
// With an image, it runs as the image's user, which only the agent can know. group is the executor of the task's group, or nil.
func Launch(f *v1.FrameworkInfo, t *v1.TaskInfo, group *v1.ExecutorInfo) (needs []Need) {
	commands, container := []*v1.CommandInfo{t.GetCommand()}, t.GetContainer()
	if executor := t.GetExecutor(); executor != nil {
		commands = []*v1.CommandInfo{executor.GetCommand()}
		container = executor.GetContainer()
	}
	for _, check := range []*v1.CommandInfo{t.GetHealthCheck().GetCommand(), t.GetCheck().GetCommand().GetCommand()} {
		if check.GetUser() != "" { // otherwise the check runs as the task's user
			commands = append(commands, check)
		}
	}
	var users []Need
	for _, c := range commands {
		user := cmp.Or(c.GetUser(), f.GetUser())
		if c.GetUser() != "" || !hasImage(container) {
			users = append(users, Need{Action: RunTasks, Object: Object{Value: canonicalUser(user), Owner: f.GetPrincipal()}})
		}
		needs = append(needs, HostUse(user, c, container)...)
	}
	executor := cmp.Or(group, t.GetExecutor())
	if network, err := request.OfTask(t, executor); err == nil { // the master refuses an invalid task, and says why
		needs = append(needs, NetworkUse(network)...)
	}
	needs = append(needs, users...) // after the host, so that a refusal suggests an image before a rule for root
	if len(uploads.Refs(container)) > 0 {
		needs = append(needs, Uploads(UseUploads, f.GetPrincipal()))
	}
	return append(needs, Publish(t, executor)...)
}

// Registration returns the permissions that an agent needs to register. As in Mesos, an agent with
// static reservations also needs ReserveResources for their roles.
func Registration(a *v1.AgentInfo) []Need {
	notStatic := func(r *v1.Resource) bool {
		if stack := r.GetReservations(); len(stack) > 0 {
			return stack[0].GetType() == v1.Resource_ReservationInfo_DYNAMIC
		}
		// In the legacy format, "*" means unreserved, and only dynamic reservations set Reservation.
		return roleOf(r) == "*" || r.GetReservation() != nil
	}
	static := slices.DeleteFunc(slices.Clone(a.GetResources()), notStatic)
	reserved := resourceNeeds(ReserveResources, static, func(r *v1.Resource) Object { return Object{Value: roleOf(r)} })
	return append([]Need{{Action: RegisterAgents, Object: Object{Value: a.GetHostname()}}}, reserved...)
}

// Subscription returns the permissions that a framework needs to subscribe: RegisterFrameworks for each of its roles.
func Subscription(f *v1.FrameworkInfo) []Need {
	roles := f.GetRoles()
	if len(roles) == 0 { // fall back to the legacy single role, or else the default role
		roles = []string{"*"}
		if f.GetRole() != "" {
			roles[0] = f.GetRole()
		}
	}
	needs := make([]Need, len(roles))
	for i, r := range roles {
		needs[i] = Need{Action: RegisterFrameworks, Object: Object{Value: r}}
	}
	return needs
}
