package access

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
)

// Operation returns the permissions that an operation on resources needs, whether a framework or an operator
// requests it. For launches of tasks, see Launch.
//
// offeredTo is the principal of the framework that was offered the resources; empty for an
// operator's call.
func Operation(op *v1.Offer_Operation, offeredTo string) []Need {
	role := func(r *v1.Resource) Object { return Object{Value: roleOf(r), Owner: offeredTo} }
	switch op.GetType() {
	case v1.Offer_Operation_RESERVE:
		return append(of(ReserveResources, op.GetReserve().GetResources(), role),
			of(UnreserveResources, taken(op.GetReserve()), reserver)...)
	case v1.Offer_Operation_UNRESERVE:
		return of(UnreserveResources, op.GetUnreserve().GetResources(), reserver)
	case v1.Offer_Operation_CREATE:
		return of(CreateVolumes, op.GetCreate().GetVolumes(), role)
	case v1.Offer_Operation_DESTROY:
		return of(DestroyVolumes, op.GetDestroy().GetVolumes(), creator)
	case v1.Offer_Operation_GROW_VOLUME:
		return of(ResizeVolumes, []*v1.Resource{op.GetGrowVolume().GetVolume()}, role)
	case v1.Offer_Operation_SHRINK_VOLUME:
		return of(ResizeVolumes, []*v1.Resource{op.GetShrinkVolume().GetVolume()}, role)
	case v1.Offer_Operation_CREATE_DISK:
		d := op.GetCreateDisk()
		return disk(created, d.GetTargetType(), role(d.GetSource()))
	case v1.Offer_Operation_DESTROY_DISK:
		source := op.GetDestroyDisk().GetSource()
		return disk(destroyed, source.GetDisk().GetSource().GetType(), role(source))
	default:
		return nil
	}
}

// created and destroyed have the actions on disks of resource providers, by the disk's type.
var (
	created = map[v1.Resource_DiskInfo_Source_Type]Action{
		v1.Resource_DiskInfo_Source_MOUNT: CreateMountDisks, v1.Resource_DiskInfo_Source_BLOCK: CreateBlockDisks,
	}
	destroyed = map[v1.Resource_DiskInfo_Source_Type]Action{
		v1.Resource_DiskInfo_Source_MOUNT: DestroyMountDisks, v1.Resource_DiskInfo_Source_BLOCK: DestroyBlockDisks,
		v1.Resource_DiskInfo_Source_RAW: DestroyRawDisks,
	}
)

// disk returns the Need for creating or destroying a disk of type t. It returns nil if actions lacks that type;
// such an operation is invalid anyway.
func disk(actions map[v1.Resource_DiskInfo_Source_Type]Action, t v1.Resource_DiskInfo_Source_Type, o Object) []Need {
	if a, ok := actions[t]; ok {
		return []Need{{a, o}}
	}
	return nil
}

// taken returns the source resources that lose a reservation through a RESERVE, because it moves them to another
// role. Resources whose reservation is only refined are not included.
func taken(r *v1.Offer_Operation_Reserve) []*v1.Resource {
	var out []*v1.Resource
	for _, source := range r.GetSource() {
		around := source.GetReservations()
		ends := func(to *v1.Resource) bool {
			inner := to.GetReservations()
			return len(around) > len(inner) ||
				!slices.EqualFunc(around, inner[:len(around)], func(a, b *v1.Resource_ReservationInfo) bool { return proto.Equal(a, b) })
		}
		if source.Reservation != nil || slices.ContainsFunc(r.GetResources(), ends) { // the first is how older clients say it
			out = append(out, source)
		}
	}
	return out
}

// of maps each resource in list to its object, and returns one Need of action a for each distinct object.
func of(a Action, list []*v1.Resource, object func(*v1.Resource) Object) []Need {
	seen := map[Object]bool{}
	var needs []Need
	for _, r := range list {
		if o := object(r); !seen[o] {
			seen[o] = true
			needs = append(needs, Need{a, o})
		}
	}
	return needs
}

// roleOf returns the role of a resource: that of its innermost reservation.
func roleOf(r *v1.Resource) string {
	if all := r.GetReservations(); len(all) > 0 {
		return all[len(all)-1].GetRole()
	}
	return cmp.Or(r.GetRole(), "*")
}

func reserver(r *v1.Resource) Object { return made(reserverOf(r)) }
func creator(r *v1.Resource) Object  { return made(r.GetDisk().GetPersistence().GetPrincipal()) }

func made(by string) Object { return Object{Value: by, Owner: by} }

func reserverOf(r *v1.Resource) string {
	if all := r.GetReservations(); len(all) > 0 {
		return all[len(all)-1].GetPrincipal()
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
	for _, r := range op.GetReserve().GetResources() {
		if err := check("reservation", reserverOf(r)); err != nil {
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

// Launch returns the permissions that a framework needs to launch a task: RunTasks for each user that the task and
// its checks run as, and UseHost for their access to the agent's machine. A task that names no user runs as the
// framework's user, even in a task group whose executor names a different one.
func Launch(f *v1.FrameworkInfo, t *v1.TaskInfo) []Need {
	commands, container := []*v1.CommandInfo{t.GetCommand()}, t.GetContainer()
	if own := t.GetExecutor(); own != nil {
		commands, container = []*v1.CommandInfo{own.GetCommand()}, own.GetContainer()
	}
	for _, check := range []*v1.CommandInfo{t.GetHealthCheck().GetCommand(), t.GetCheck().GetCommand().GetCommand()} {
		if check.GetUser() != "" { // otherwise it runs as the task's
			commands = append(commands, check)
		}
	}
	var needs []Need
	for _, c := range commands {
		user := cmp.Or(c.GetUser(), f.GetUser())
		needs = append(needs, Need{RunTasks, Object{Value: named(user), Owner: f.GetPrincipal()}})
		needs = append(needs, HostUse(user, c, container)...)
	}
	return needs
}

// Registration returns what an agent needs to register: as in Mesos, it may offer resources that are
// statically reserved for a role only if it may reserve resources for that role.
func Registration(a *v1.AgentInfo) []Need {
	static := slices.DeleteFunc(slices.Clone(a.GetResources()), func(r *v1.Resource) bool {
		if all := r.GetReservations(); len(all) > 0 {
			return all[0].GetType() == v1.Resource_ReservationInfo_DYNAMIC
		}
		return roleOf(r) == "*" || r.GetReservation() != nil
	})
	reserved := of(ReserveResources, static, func(r *v1.Resource) Object { return Object{Value: roleOf(r)} })
	return append([]Need{{RegisterAgents, Object{Value: a.GetHostname()}}}, reserved...)
}

// Subscription returns the permissions that a framework needs to subscribe: RegisterFrameworks for each of its roles.
func Subscription(f *v1.FrameworkInfo) []Need {
	roles := f.GetRoles()
	if len(roles) == 0 {
		roles = []string{"*"}
		if f.GetRole() != "" {
			roles[0] = f.GetRole()
		}
	}
	needs := make([]Need, len(roles))
	for i, r := range roles {
		needs[i] = Need{RegisterFrameworks, Object{Value: r}}
	}
	return needs
}
