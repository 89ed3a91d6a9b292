package volume

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/mesosjson"
	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client"
)

// Kinds of volumes in `mezzo volumes`.
const (
	kindPersistent = "persistent"
	kindDocker     = "docker"
)

// persistentOn returns the persistent volumes of an agent.
func persistentOn(ctx context.Context, op *cmdutil.Operator, a *views.Agent) ([]views.Volume, error) {
	list, err := cmdutil.ReadList[views.Volume](ctx, op, "volumes", url.Values{"agent": {a.ID}}, client.Everything)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list.Items, func(v views.Volume) bool { return v.Resource == nil }), nil
}

// persistentToRemove returns the persistent volume of an agent that `mezzo volumes rm` refers to, or nil if it
// refers to a Docker volume. It never guesses, because the command deletes data.
func persistentToRemove(
	ctx context.Context, op *cmdutil.Operator, a *views.Agent, ref *agent.Call_RemoveVolume, kind string,
) (*views.Volume, error) {
	if kind != "" && kind != kindDocker && kind != kindPersistent {
		return nil, failure.Invalid.Errorf("--kind %q: want %s or %s", kind, kindPersistent, kindDocker)
	}
	named, err := persistentOn(ctx, op, a)
	if err != nil {
		return nil, err
	}
	named = slices.DeleteFunc(named, func(v views.Volume) bool { return v.Name != ref.GetName() })
	if kind == kindDocker || kind == "" && len(named) == 0 {
		return nil, nil
	}
	if len(named) == 0 {
		return nil, failure.NotFound.Errorf("the agent has no persistent volume %q: `mezzo volumes` lists them", ref.GetName())
	}
	if kind == "" {
		resp, err := op.AgentClient(a).Call(ctx, &agent.Call{Type: agent.Call_GET_VOLUMES.Enum()})
		if err != nil {
			return nil, fmt.Errorf("look for a Docker volume with the same name (--kind=%s skips that): %w", kindPersistent, err)
		}
		for _, v := range resp.GetGetVolumes().GetVolumes() {
			if v.GetName() == ref.GetName() && v.GetRole() == ref.GetRole() {
				return nil, failure.Invalid.Errorf("two kinds of volumes are named %q: add --kind=%s or --kind=%s",
					v.GetName(), kindPersistent, kindDocker)
			}
		}
	}
	for _, v := range named {
		if v.Role == ref.GetRole() && (ref.GetPrincipal() == "" || v.Principal == ref.GetPrincipal()) {
			return &v, nil
		}
	}
	return nil, failure.Conflict.Errorf("volume %q belongs to %s: add --login=%s --role=%s to remove it",
		ref.GetName(), teams.Describe(named[0].Principal), named[0].Principal, named[0].Role)
}

// destroyPersistent destroys a persistent volume, and frees its disk if an import has reserved that.
func destroyPersistent(ctx context.Context, op *cmdutil.Operator, v *views.Volume) error {
	if v.State == views.VolumeInUse {
		return failure.Conflict.Errorf("volume %q is in use: `mezzo volumes` shows the task", v.Name)
	}
	id, resource := &v1.AgentID{Value: &v.Agent}, &v1.Resource{}
	if err := mesosjson.Unmarshal(v.Resource, resource); err != nil {
		return fmt.Errorf("volume %q: %w", v.Name, err)
	}
	reservation := importedReservation(resource)
	_, err := op.Call(ctx, &master.Call{Type: master.Call_DESTROY_VOLUMES.Enum(), DestroyVolumes: &master.Call_DestroyVolumes{
		AgentId: id, Volumes: []*v1.Resource{resource},
	}})
	if err != nil || reservation == nil {
		return err
	}
	_, err = op.Call(ctx, &master.Call{Type: master.Call_UNRESERVE_RESOURCES.Enum(), UnreserveResources: &master.Call_UnreserveResources{
		AgentId: id, Resources: []*v1.Resource{reservation},
	}})
	if err != nil {
		return fmt.Errorf("the volume is destroyed, but its disk stays reserved for the role %s: %w", v.Role, err)
	}
	return nil
}

// importLabel marks the reservations that `mezzo volumes import` makes. Its value is the volume's name.
const importLabel = "mezzo/volume"

// newPersistent returns the reservation and the persistent volume for an import.
func newPersistent(name, role, principal string, sizeMiB float64) (reservation, volume *v1.Resource) {
	var owner *string
	if principal != "" {
		owner = &principal
	}
	reservation = &v1.Resource{
		Name: new("disk"), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: &sizeMiB},
		Reservations: []*v1.Resource_ReservationInfo{{
			Type: v1.Resource_ReservationInfo_DYNAMIC.Enum(), Role: &role, Principal: owner,
			Labels: &v1.Labels{Labels: []*v1.Label{{Key: new(importLabel), Value: &name}}},
		}},
	}
	volume = proto.CloneOf(reservation)
	volume.Disk = &v1.Resource_DiskInfo{
		Persistence: &v1.Resource_DiskInfo_Persistence{Id: &name, Principal: owner},
		Volume:      &v1.Volume{ContainerPath: &name, Mode: v1.Volume_RW.Enum()}, // each launch sets its own path
	}
	return reservation, volume
}

// importedReservation returns the disk to unreserve after a volume was destroyed, or nil if no import has reserved it.
func importedReservation(volume *v1.Resource) *v1.Resource {
	all := volume.GetReservations()
	isOurs := func(l *v1.Label) bool { return l.GetKey() == importLabel }
	if len(all) == 0 || !slices.ContainsFunc(all[len(all)-1].GetLabels().GetLabels(), isOurs) {
		return nil
	}
	disk := proto.CloneOf(volume)
	disk.Disk = nil
	return disk
}
