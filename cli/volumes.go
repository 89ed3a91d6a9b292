package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
	"mezzo/cli/volume"
)

// volumesCommand returns `mezzo volumes`, which asks the master for persistent volumes, and each agent for its
// Docker volumes. If an agent fails to respond, the command prints a warning and continues.
func volumesCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "volumes",
		Short: "List the volumes on agents, or remove one",
		Long: `List the volumes on agents, with their size and the tasks that use them.

Persistent volumes come from mezzo run -v NAME:/path, or from frameworks. Docker volumes come
from a task's docker_volume, or Docker's option volume. Both kinds remain after the tasks
have ended, until you remove them. The volumes of an agent that is away are not listed.`,
		Example: `  mezzo volumes
  mezzo volumes rm host1 mysql --role=web`,
		Args: noArgs,
	}
	cmd.AddCommand(removeVolumeCommand(d))
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
		agents, err := loadAgents(ctx, op)
		if err != nil {
			return err
		}
		all, hosts := &agent.Response_GetVolumes{}, make(map[string]string)
		persistent := volume.List(agents...)
		if all.Volumes, err = describePersistent(ctx, op, persistent); err != nil {
			return err
		}
		for _, a := range agents {
			hosts[agentID(a)] = a.GetAgentInfo().GetHostname()
			resp, err := callAgent(ctx, d, a, &agent.Call{Type: agent.Call_GET_VOLUMES.Enum()})
			if err != nil {
				fmt.Fprintf(d.Stderr, "mezzo: volumes of agent %s: %v\n", a.GetAgentInfo().GetHostname(), err)
				continue
			}
			all.Volumes = append(all.Volumes, resp.GetGetVolumes().GetVolumes()...)
		}
		if o.json() {
			return op.print(all)
		}
		w := newTable(d.Stdout, "HOST", "VOLUME", "ROLE", "PRINCIPAL", "KIND", "SIZE", "USED BY")
		for i, v := range all.GetVolumes() {
			kind, size := kindDocker, mib(float64(v.GetSizeBytes())/(1<<20))
			if i < len(persistent) {
				kind, size = kindPersistent, mib(persistent[i].Resource.GetScalar().GetValue())+" reserved"
			}
			w.row(hosts[v.GetAgentId().GetValue()], v.GetName(), v.GetRole(), v.GetPrincipal(), kind, size, strings.Join(v.GetUsedBy(), ", "))
		}
		return w.flush()
	})
}

func callAgent(ctx context.Context, d Deps, a *master.Response_GetAgents_Agent, c *agent.Call) (*agent.Response, error) {
	return (&agentClient{http: d.HTTP, addr: agentAddress(a)}).call(ctx, c)
}

func removeVolumeCommand(d Deps) *cobra.Command {
	role, principal, kind := "*", "", ""
	cmd := &cobra.Command{
		Use:     "rm AGENT VOLUME",
		Short:   "Remove an unused volume and its data",
		Long:    "Remove a volume and its data. No task may use it.\n\nAGENT is an ID, the beginning of an ID, or a host name.",
		Example: "  mezzo volumes rm host1 mysql --role=web --principal=me",
		Args:    argCount("AGENT or VOLUME: `mezzo volumes` lists them", 2, 2),
	}
	cmd.Flags().StringVar(&role, "role", role, "`role` that the volume belongs to")
	cmd.Flags().StringVar(&principal, "principal", principal, "`principal` that the volume belongs to")
	cmd.Flags().StringVar(&kind, "kind", kind, "`kind` of the volume, persistent or docker; needed only if both have the name")
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, _ *options, args []string) error {
		agents, err := loadAgents(ctx, op, args[0])
		if err != nil {
			return err
		}
		a, err := resolveRef("agent", args[0], "`mezzo agents`", agents, agentNames)
		if err != nil {
			return err
		}
		ref := &agent.Call_RemoveVolume{Name: &args[1], Role: proto.String(role), Principal: proto.String(principal)}
		persistent, err := persistentToRemove(ctx, d, a, ref, kind)
		if err != nil {
			return err
		}
		if persistent != nil {
			return destroyPersistent(ctx, op, *persistent)
		}
		_, err = callAgent(ctx, d, a, &agent.Call{Type: agent.Call_REMOVE_VOLUME.Enum(), RemoveVolume: ref})
		return err
	})
}
