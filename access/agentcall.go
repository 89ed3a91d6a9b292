package access

import (
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
)

// Node looks up the containers that calls to an agent name only by ID.
type Node interface {
	// Container describes the container of a task or executor. It returns the zero Around if
	// there is none with this ID.
	Container(*v1.ContainerID) Around
}

// Around describes the container of a task or an executor, in which API calls can launch nested containers.
type Around struct {
	User          string // the user that it runs as
	Principal     string // its framework's principal
	FrameworkUser string // containers in it run as this one if they name none
	Image         bool   // Its processes see the files of an image. Others count as seeing the host's.
}

// has reports whether the container already has the access to the host that n asks for. A container nested in it
// then needs no permission for that access.
func (a Around) has(n Need) bool {
	return a.User != "" && !a.Image && (n.Object.Value == HostFiles || n.Object.Value == HostRoot && isRoot(a.User))
}

type agentCall func(*agent.Call, Node) []Need

func openAgent(*agent.Call, Node) []Need { return nil }

func agentNeeds(a Action, value string) agentCall {
	return func(*agent.Call, Node) []Need { return []Need{{a, Object{Value: value}}} }
}

// container returns the agentCall for a call about an existing container. The call needs the action standalone if
// that is set and the container has no parent; otherwise it needs the action nested.
func container(nested, standalone Action, id func(*agent.Call) *v1.ContainerID) agentCall {
	return func(c *agent.Call, node Node) []Need {
		a := nested
		if standalone != "" && id(c).GetParent() == nil {
			a = standalone
		}
		return []Need{{a, inside(id(c), node)}}
	}
}

// inside returns the Object against which a call about a container is authorized: the container's outermost
// ancestor, or the container itself if it has no parent.
func inside(id *v1.ContainerID, node Node) Object {
	for id.GetParent() != nil {
		id = id.GetParent()
	}
	around := node.Container(id)
	return Object{Value: around.User, Owner: around.Principal, Container: ids.ContainerID(id.GetValue())}
}

// launch returns the agentCall for a call that starts a container or a session. A nested launch needs the action
// "under" on the outermost container, and also the action "as" if the command names a different user. A standalone
// launch needs LaunchStandaloneContainers. Both need UseHost for any access to the host that they add.
func launch(under, as Action, id func(*agent.Call) *v1.ContainerID, what func(*agent.Call) (*v1.CommandInfo, *v1.ContainerInfo)) agentCall {
	return func(c *agent.Call, node Node) []Need {
		command, container := what(c)
		user := command.GetUser()
		if id(c).GetParent() == nil {
			return append(HostUse("", command, container), Need{LaunchStandaloneContainers, Object{Value: user}})
		}
		around, parent := inside(id(c), node), node.Container(id(c).GetParent())
		needs := []Need{{under, around}}
		var host []Need
		switch {
		case under != LaunchNestedSessionsUnderParent:
			host = HostUse(parent.FrameworkUser, command, container)
		case !parent.Image && user != "" && user != parent.User && rulesHost(user): // a session sees what the container sees
			host = []Need{{UseHost, Object{Value: HostRoot}}}
		}
		for _, n := range host {
			if !parent.has(n) {
				needs = append(needs, n)
			}
		}
		if user != "" && user != around.Value {
			needs = append(needs, Need{as, Object{Value: named(user), Owner: around.Owner, Container: around.Container}})
		}
		return needs
	}
}

// agentCalls has every call of the agent's operator API.
var agentCalls = map[agent.Call_Type]agentCall{
	agent.Call_GET_HEALTH:  openAgent,
	agent.Call_GET_VERSION: openAgent,
	agent.Call_GET_AGENT:   openAgent,

	// Filtered.
	agent.Call_GET_STATE:      openAgent,
	agent.Call_GET_CONTAINERS: openAgent,
	agent.Call_GET_FRAMEWORKS: openAgent,
	agent.Call_GET_EXECUTORS:  openAgent,
	agent.Call_GET_TASKS:      openAgent,
	agent.Call_GET_OPERATIONS: openAgent,
	agent.Call_GET_VOLUMES:    openAgent,
	// The server checks the sandbox that the path leads to.
	agent.Call_LIST_FILES: openAgent,
	agent.Call_READ_FILE:  openAgent,

	agent.Call_GET_FLAGS:              agentNeeds(ViewFlags, ""),
	agent.Call_GET_METRICS:            agentNeeds(GetEndpoints, "/metrics/snapshot"),
	agent.Call_GET_LOGGING_LEVEL:      agentNeeds(GetEndpoints, "/logging/toggle"),
	agent.Call_SET_LOGGING_LEVEL:      agentNeeds(SetLogLevel, ""),
	agent.Call_GET_RESOURCE_PROVIDERS: agentNeeds(ViewResourceProviders, ""),
	agent.Call_PRUNE_IMAGES:           agentNeeds(PruneImages, ""),

	agent.Call_ADD_RESOURCE_PROVIDER_CONFIG:    agentNeeds(ModifyResourceProviderConfigs, ""),
	agent.Call_UPDATE_RESOURCE_PROVIDER_CONFIG: agentNeeds(ModifyResourceProviderConfigs, ""),
	agent.Call_REMOVE_RESOURCE_PROVIDER_CONFIG: agentNeeds(ModifyResourceProviderConfigs, ""),
	agent.Call_MARK_RESOURCE_PROVIDER_GONE:     agentNeeds(MarkResourceProvidersGone, ""),
	agent.Call_REMOVE_VOLUME: func(c *agent.Call, _ Node) []Need {
		return []Need{{DestroyVolumes, made(c.GetRemoveVolume().GetPrincipal())}}
	},

	agent.Call_LAUNCH_NESTED_CONTAINER: launch(LaunchNestedContainersUnderParent, LaunchNestedContainersAsUser,
		func(c *agent.Call) *v1.ContainerID { return c.GetLaunchNestedContainer().GetContainerId() },
		func(c *agent.Call) (*v1.CommandInfo, *v1.ContainerInfo) {
			return c.GetLaunchNestedContainer().GetCommand(), c.GetLaunchNestedContainer().GetContainer()
		}),
	agent.Call_LAUNCH_CONTAINER: launch(LaunchNestedContainersUnderParent, LaunchNestedContainersAsUser,
		func(c *agent.Call) *v1.ContainerID { return c.GetLaunchContainer().GetContainerId() },
		func(c *agent.Call) (*v1.CommandInfo, *v1.ContainerInfo) {
			return c.GetLaunchContainer().GetCommand(), c.GetLaunchContainer().GetContainer()
		}),
	agent.Call_LAUNCH_NESTED_CONTAINER_SESSION: launch(LaunchNestedSessionsUnderParent, LaunchNestedSessionsAsUser,
		func(c *agent.Call) *v1.ContainerID { return c.GetLaunchNestedContainerSession().GetContainerId() },
		func(c *agent.Call) (*v1.CommandInfo, *v1.ContainerInfo) {
			return c.GetLaunchNestedContainerSession().GetCommand(), nil
		}),

	agent.Call_WAIT_NESTED_CONTAINER: container(WaitNestedContainers, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetWaitNestedContainer().GetContainerId() }),
	agent.Call_KILL_NESTED_CONTAINER: container(KillNestedContainers, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetKillNestedContainer().GetContainerId() }),
	agent.Call_REMOVE_NESTED_CONTAINER: container(RemoveNestedContainers, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetRemoveNestedContainer().GetContainerId() }),
	agent.Call_WAIT_CONTAINER: container(WaitNestedContainers, WaitStandaloneContainers,
		func(c *agent.Call) *v1.ContainerID { return c.GetWaitContainer().GetContainerId() }),
	agent.Call_KILL_CONTAINER: container(KillNestedContainers, KillStandaloneContainers,
		func(c *agent.Call) *v1.ContainerID { return c.GetKillContainer().GetContainerId() }),
	agent.Call_REMOVE_CONTAINER: container(RemoveNestedContainers, RemoveStandaloneContainers,
		func(c *agent.Call) *v1.ContainerID { return c.GetRemoveContainer().GetContainerId() }),
	agent.Call_ATTACH_CONTAINER_INPUT: container(AttachContainersInput, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetAttachContainerInput().GetContainerId() }),
	agent.Call_ATTACH_CONTAINER_OUTPUT: container(AttachContainersOutput, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetAttachContainerOutput().GetContainerId() }),
}

// AgentCall returns the permissions that a call to an agent's operator API needs. It returns false if the call's
// type is not in agentCalls; the server must not execute such a call.
func AgentCall(c *agent.Call, node Node) ([]Need, bool) {
	f, ok := agentCalls[c.GetType()]
	if !ok {
		return nil, false
	}
	return f(c, node), true
}
