package cli

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesosjson"
	"mezzo/api/teams"
	"mezzo/api/views"
	"mezzo/cli/volume"
)

// Kinds of volumes in `mezzo volumes`.
const (
	kindPersistent = "persistent"
	kindDocker     = "docker"
)

// persistentOn returns the persistent volumes of an agent.
func persistentOn(ctx context.Context, op *operator, a *views.Agent) ([]views.Volume, error) {
	list, err := readList[views.Volume](ctx, op, "volumes", url.Values{"agent": {a.ID}}, everything)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list.Items, func(v views.Volume) bool { return v.Resource == nil }), nil
}

// persistentToRemove returns the persistent volume of an agent that `mezzo volumes rm` refers to, or nil if it
// refers to a Docker volume. It never guesses, because the command deletes data.
func persistentToRemove(
	ctx context.Context, op *operator, a *views.Agent, ref *agent.Call_RemoveVolume, kind string,
) (*views.Volume, error) {
	if kind != "" && kind != kindDocker && kind != kindPersistent {
		return nil, fmt.Errorf("--kind %q: want %s or %s", kind, kindPersistent, kindDocker)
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
		return nil, fmt.Errorf("the agent has no persistent volume %q: `mezzo volumes` lists them", ref.GetName())
	}
	if kind == "" {
		resp, err := op.agentClient(a).Call(ctx, &agent.Call{Type: agent.Call_GET_VOLUMES.Enum()})
		if err != nil {
			return nil, fmt.Errorf("look for a Docker volume with the same name (--kind=%s skips that): %w", kindPersistent, err)
		}
		for _, v := range resp.GetGetVolumes().GetVolumes() {
			if v.GetName() == ref.GetName() && v.GetRole() == ref.GetRole() {
				return nil, fmt.Errorf("two kinds of volumes are named %q: add --kind=%s or --kind=%s", v.GetName(), kindPersistent, kindDocker)
			}
		}
	}
	for _, v := range named {
		if v.Role == ref.GetRole() && (ref.GetPrincipal() == "" || v.Principal == ref.GetPrincipal()) {
			return &v, nil
		}
	}
	return nil, fmt.Errorf("volume %q belongs to %s: add --login=%s --role=%s to remove it",
		ref.GetName(), teams.Describe(named[0].Principal), named[0].Principal, named[0].Role)
}

// destroyPersistent destroys a persistent volume, and frees its disk if `mezzo run` has reserved that.
func destroyPersistent(ctx context.Context, op *operator, v *views.Volume) error {
	if v.State == views.VolumeInUse {
		return fmt.Errorf("volume %q is in use: `mezzo volumes` shows the task", v.Name)
	}
	id, resource := &v1.AgentID{Value: &v.Agent}, &v1.Resource{}
	if err := mesosjson.Unmarshal(v.Resource, resource); err != nil {
		return fmt.Errorf("volume %q: %w", v.Name, err)
	}
	reservation := volume.Volume{Resource: resource}.Reservation()
	_, err := op.call(ctx, &master.Call{Type: master.Call_DESTROY_VOLUMES.Enum(), DestroyVolumes: &master.Call_DestroyVolumes{
		AgentId: id, Volumes: []*v1.Resource{resource},
	}})
	if err != nil || reservation == nil {
		return err
	}
	_, err = op.call(ctx, &master.Call{Type: master.Call_UNRESERVE_RESOURCES.Enum(), UnreserveResources: &master.Call_UnreserveResources{
		AgentId: id, Resources: []*v1.Resource{reservation},
	}})
	if err != nil {
		return fmt.Errorf("the volume is destroyed, but its disk stays reserved for the role %s: %w", v.Role, err)
	}
	return nil
}
