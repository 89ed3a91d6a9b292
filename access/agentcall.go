package access

import (
	"slices"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/wire/grant"
)

// Node is the agent's state as AgentCall needs it. Calls name containers only by ID, but rules apply
// to a container's user and owner.
type Node interface {
	// Container describes the container of a task or executor. It returns the zero ParentContainer if
	// there is none with this ID.
	Container(*v1.ContainerID) ParentContainer
}

// ParentContainer describes the container of a task or an executor, in which API calls can launch nested containers.
type ParentContainer struct {
	User          string // the user that it runs as
	Principal     string // its framework's principal
	FrameworkUser string // the default user of containers nested in it
	Image         bool   // it runs in an image; if false, it is assumed to see the host's files
	HostNetwork   bool   // it shares the host's network
	EqualsRoot    bool   // it was allowed to run on the host's files as a user that is as powerful as root

	Grant *grant.Grant // the grant that it was launched with
}

// hasHostAccess reports whether the parent already has the host access that n asks for, so that a
// nested container needs no permission for it. A parent without an image has access to the host's
// files and, if it runs as root or an equally powerful user, to the host's root user. All other kinds of access need a
// permission.
func (parent ParentContainer) hasHostAccess(n Need) bool {
	if parent.User == "" || parent.Image { // User is empty if the container is unknown
		return false
	}
	if n.Object.Value == HostRoot {
		return isRoot(parent.User) || parent.EqualsRoot
	}
	return n.Object.Value == HostFiles
}

// agentCall computes the permissions that one type of call to an agent needs.
type agentCall func(*agent.Call, Node) []Need

// agentNeedsNothing is the agentCall for calls that need no permission up front.
func agentNeedsNothing(*agent.Call, Node) []Need { return nil }

// agentNeeds returns an agentCall that always requires the given action. value names the object, and
// is empty if the action has none.
func agentNeeds(a Action, value string) agentCall {
	return func(*agent.Call, Node) []Need { return []Need{{Action: a, Object: Object{Value: value}}} }
}

// onContainer returns the agentCall for a call about an existing container. The call needs
// nestedAction if the container has a parent, and standaloneAction if it has none. If
// standaloneAction is empty, nestedAction applies to both. id extracts the container ID from the
// call.
func onContainer(nestedAction, standaloneAction Action, id func(*agent.Call) *v1.ContainerID) agentCall {
	return func(c *agent.Call, node Node) []Need {
		a := nestedAction
		if standaloneAction != "" && id(c).GetParent() == nil {
			a = standaloneAction
		}
		return []Need{{Action: a, Object: outermostObject(id(c), node)}}
	}
}

// outermostObject returns the Object against which a call about a container is authorized: the container's outermost
// ancestor, or the container itself if it has no parent.
func outermostObject(id *v1.ContainerID, node Node) Object {
	id = outermostID(id)
	outermost := node.Container(id)
	return Object{Value: outermost.User, Owner: outermost.Principal, Container: ids.ContainerID(id.GetValue())}
}

func outermostID(id *v1.ContainerID) *v1.ContainerID {
	for id.GetParent() != nil {
		id = id.GetParent()
	}
	return id
}

// onLaunch returns the agentCall for a call that starts a container or a session (an extra process
// in a running container). id and spec extract the new container's ID and description from the call.
//
// A nested launch needs parentAction on the outermost container, and also userAction if the command
// names a user other than that container's. A standalone launch needs LaunchStandaloneContainers.
// Both need UseHost for any host access that they add.
func onLaunch(
	parentAction, userAction Action, id func(*agent.Call) *v1.ContainerID, spec func(*agent.Call) (*v1.CommandInfo, *v1.ContainerInfo),
) agentCall {
	return func(c *agent.Call, node Node) []Need {
		command, info := spec(c)
		user := command.GetUser()
		if id(c).GetParent() == nil {
			// A standalone container has no default user. HostUse treats the empty user as root.
			network, _ := request.OfContainer(info) // an invalid one is refused later
			launch := Need{Action: LaunchStandaloneContainers, Object: Object{Value: user}}
			return slices.Concat(HostUse("", command, info), NetworkUse(network), []Need{launch})
		}
		outermost := outermostObject(id(c), node)
		parent := node.Container(id(c).GetParent())
		needs := []Need{{Action: parentAction, Object: outermost}}
		isSession := parentAction == LaunchNestedSessionsUnderParent
		var hostNeeds []Need
		switch {
		case !isSession:
			hostNeeds = HostUse(parent.FrameworkUser, command, info)
		case !parent.Image && user != "" && user != parent.User && controlsHost(user):
			// A session shares its container's file system, so it can only gain access by changing the user.
			// On the host's files, root or a user with an explicit group (such as disk) can control the host.
			hostNeeds = []Need{{Action: UseHost, Object: Object{Value: HostRoot}}}
		}
		for _, n := range hostNeeds {
			if !parent.hasHostAccess(n) {
				needs = append(needs, n)
			}
		}
		isSame := user == outermost.Value || outermost.Value == "root" && isRoot(user) // Value is that container's user
		if user != "" && !isSame {
			object := Object{Value: canonicalUser(user), Owner: outermost.Owner, Container: outermost.Container}
			needs = append(needs, Need{Action: userAction, Object: object})
		}
		return needs
	}
}

// agentCalls maps each call of the agent's operator API to the permissions that it needs.
var agentCalls = map[agent.Call_Type]agentCall{
	agent.Call_GET_HEALTH:  agentNeedsNothing,
	agent.Call_GET_VERSION: agentNeedsNothing,
	agent.Call_GET_AGENT:   agentNeedsNothing,

	// The server filters these responses down to what the caller may see.
	agent.Call_GET_STATE:      agentNeedsNothing,
	agent.Call_GET_CONTAINERS: agentNeedsNothing,
	agent.Call_GET_FRAMEWORKS: agentNeedsNothing,
	agent.Call_GET_EXECUTORS:  agentNeedsNothing,
	agent.Call_GET_TASKS:      agentNeedsNothing,
	agent.Call_GET_OPERATIONS: agentNeedsNothing,
	agent.Call_GET_VOLUMES:    agentNeedsNothing,
	// The server resolves the path and then authorizes access to that sandbox.
	agent.Call_LIST_FILES: agentNeedsNothing,
	agent.Call_READ_FILE:  agentNeedsNothing,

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
		return []Need{{Action: DestroyVolumes, Object: createdBy(c.GetRemoveVolume().GetPrincipal())}}
	},
	// A signal can end a task, so it needs the permission of the master's KILL_TASK.
	agent.Call_SIGNAL_TASK: func(c *agent.Call, node Node) []Need {
		task := outermostObject(c.GetSignalTask().GetContainerId(), node)
		task.Value = task.Owner
		return []Need{{Action: TeardownFrameworks, Object: task}}
	},

	agent.Call_LAUNCH_NESTED_CONTAINER: onLaunch(LaunchNestedContainersUnderParent, LaunchNestedContainersAsUser,
		func(c *agent.Call) *v1.ContainerID { return c.GetLaunchNestedContainer().GetContainerId() },
		func(c *agent.Call) (*v1.CommandInfo, *v1.ContainerInfo) {
			return c.GetLaunchNestedContainer().GetCommand(), c.GetLaunchNestedContainer().GetContainer()
		}),
	agent.Call_LAUNCH_CONTAINER: onLaunch(LaunchNestedContainersUnderParent, LaunchNestedContainersAsUser,
		func(c *agent.Call) *v1.ContainerID { return c.GetLaunchContainer().GetContainerId() },
		func(c *agent.Call) (*v1.CommandInfo, *v1.ContainerInfo) {
			return c.GetLaunchContainer().GetCommand(), c.GetLaunchContainer().GetContainer()
		}),
	agent.Call_LAUNCH_NESTED_CONTAINER_SESSION: onLaunch(LaunchNestedSessionsUnderParent, LaunchNestedSessionsAsUser,
		func(c *agent.Call) *v1.ContainerID { return c.GetLaunchNestedContainerSession().GetContainerId() },
		func(c *agent.Call) (*v1.CommandInfo, *v1.ContainerInfo) {
			return c.GetLaunchNestedContainerSession().GetCommand(), nil
		}),

	agent.Call_WAIT_NESTED_CONTAINER: onContainer(WaitNestedContainers, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetWaitNestedContainer().GetContainerId() }),
	agent.Call_KILL_NESTED_CONTAINER: onContainer(KillNestedContainers, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetKillNestedContainer().GetContainerId() }),
	agent.Call_REMOVE_NESTED_CONTAINER: onContainer(RemoveNestedContainers, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetRemoveNestedContainer().GetContainerId() }),
	agent.Call_WAIT_CONTAINER: onContainer(WaitNestedContainers, WaitStandaloneContainers,
		func(c *agent.Call) *v1.ContainerID { return c.GetWaitContainer().GetContainerId() }),
	agent.Call_KILL_CONTAINER: onContainer(KillNestedContainers, KillStandaloneContainers,
		func(c *agent.Call) *v1.ContainerID { return c.GetKillContainer().GetContainerId() }),
	agent.Call_REMOVE_CONTAINER: onContainer(RemoveNestedContainers, RemoveStandaloneContainers,
		func(c *agent.Call) *v1.ContainerID { return c.GetRemoveContainer().GetContainerId() }),
	agent.Call_ATTACH_CONTAINER_INPUT: onContainer(AttachContainersInput, "",
		func(c *agent.Call) *v1.ContainerID { return c.GetAttachContainerInput().GetContainerId() }),
	agent.Call_ATTACH_CONTAINER_OUTPUT: onContainer(AttachContainersOutput, "",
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
