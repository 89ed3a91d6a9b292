package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
)

// volumesCommand returns `mezzo volumes`, which asks each agent directly for its named Docker
// volumes. If an agent fails to respond, the command prints a warning and continues.
func volumesCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "volumes",
		Short: "List the Docker volumes on agents, or remove one",
		Long: `List the Docker volumes on agents, with their size and the tasks that use them.

Tasks select a volume by its name (docker_volume, or Docker's --volume name:/path). Volumes
remain after the tasks have ended, until you remove them.`,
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
		w := newTable(d.Stdout, "HOST", "VOLUME", "ROLE", "PRINCIPAL", "SIZE", "USED BY")
		for _, v := range all.GetVolumes() {
			w.row(hosts[v.GetAgentId().GetValue()], v.GetName(), v.GetRole(), v.GetPrincipal(),
				mib(float64(v.GetSizeBytes())/(1<<20)), strings.Join(v.GetUsedBy(), ", "))
		}
		return w.flush()
	})
}

func callAgent(ctx context.Context, d Deps, a *master.Response_GetAgents_Agent, c *agent.Call) (*agent.Response, error) {
	return (&agentClient{http: d.HTTP, addr: agentAddress(a)}).call(ctx, c)
}

func removeVolumeCommand(d Deps) *cobra.Command {
	role, principal := "*", ""
	cmd := &cobra.Command{
		Use:     "rm AGENT VOLUME",
		Short:   "Remove an unused volume and its data",
		Long:    "Remove a volume and its data. No task may use it.\n\nAGENT is an ID, the beginning of an ID, or a host name.",
		Example: "  mezzo volumes rm host1 mysql --role=web --principal=me",
		Args:    argCount("AGENT or VOLUME: `mezzo volumes` lists them", 2, 2),
	}
	cmd.Flags().StringVar(&role, "role", role, "`role` that the volume belongs to")
	cmd.Flags().StringVar(&principal, "principal", principal, "`principal` that the volume belongs to")
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, _ *options, args []string) error {
		agents, err := loadAgents(ctx, op)
		if err != nil {
			return err
		}
		a, err := resolveRef("agent", args[0], "`mezzo agents`", agents, agentNames)
		if err != nil {
			return err
		}
		_, err = callAgent(ctx, d, a, &agent.Call{Type: agent.Call_REMOVE_VOLUME.Enum(), RemoveVolume: &agent.Call_RemoveVolume{
			Name: &args[1], Role: proto.String(role), Principal: proto.String(principal),
		}})
		return err
	})
}
