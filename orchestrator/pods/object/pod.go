package object

import "time"

// PodSpec has the supported fields of a pod. Kubernetes's reference defines them, and docs/guides/pods.md lists what differs.
type PodSpec struct {
	Containers       []Container       `json:"containers,omitempty"`
	Volumes          []Volume          `json:"volumes,omitempty"`
	RestartPolicy    string            `json:"restartPolicy,omitempty"`
	Grace            *int64            `json:"terminationGracePeriodSeconds,omitempty"`
	Deadline         *int64            `json:"activeDeadlineSeconds,omitempty"`
	Hostname         string            `json:"hostname,omitempty"`
	DNSPolicy        string            `json:"dnsPolicy,omitempty"`
	NodeSelector     map[string]string `json:"nodeSelector,omitempty"`
	NodeName         string            `json:"nodeName,omitempty"`
	ImagePullSecrets []Reference       `json:"imagePullSecrets,omitempty"`
	Security         *PodSecurity      `json:"securityContext,omitempty"`

	Account    string `json:"serviceAccountName,omitempty"`
	OldAccount string `json:"serviceAccount,omitempty"` // the former name of Account
	MountToken *bool  `json:"automountServiceAccountToken,omitempty"`
	// ServiceLinks changes nothing, because headless services have no links.
	ServiceLinks *bool `json:"enableServiceLinks,omitempty"`

	HostNetwork  *bool   `json:"hostNetwork,omitempty" default:"false"`
	HostPID      *bool   `json:"hostPID,omitempty" default:"false"`
	HostIPC      *bool   `json:"hostIPC,omitempty" default:"false"`
	HostUsers    *bool   `json:"hostUsers,omitempty" default:"true"`
	SharePID     *bool   `json:"shareProcessNamespace,omitempty" default:"false"`
	FullHostname *bool   `json:"setHostnameAsFQDN,omitempty" default:"false"`
	Scheduler    *string `json:"schedulerName,omitempty" default:"default-scheduler"`
	Priority     *int32  `json:"priority,omitempty" default:"0"`
	Preemption   *string `json:"preemptionPolicy,omitempty" default:"PreemptLowerPriority"`
}

// Reference names a secret.
type Reference struct {
	Name string `json:"name"`
}

// Identity has the fields that the security contexts of pods and containers share.
type Identity struct {
	User    *int64 `json:"runAsUser,omitempty"`
	Group   *int64 `json:"runAsGroup,omitempty"`
	NonRoot *bool  `json:"runAsNonRoot,omitempty"`
}

// PodSecurity is the security context of a pod.
type PodSecurity struct {
	Identity
	FSGroup *int64  `json:"fsGroup,omitempty"`
	Groups  []int64 `json:"supplementalGroups,omitempty"`
}

// Security is the security context of a container.
type Security struct {
	Identity
	Escalation   *bool `json:"allowPrivilegeEscalation,omitempty"`
	ReadOnlyRoot bool  `json:"readOnlyRootFilesystem,omitempty"`
	Capabilities struct {
		Drop []string `json:"drop,omitempty"`
	} `json:"capabilities,omitzero"`

	Privileged *bool   `json:"privileged,omitempty" default:"false"`
	ProcMount  *string `json:"procMount,omitempty" default:"Default"`
}

// Container is the container of a pod.
type Container struct {
	Name       string     `json:"name"`
	Image      string     `json:"image,omitempty"`
	PullPolicy string     `json:"imagePullPolicy,omitempty"`
	Command    []string   `json:"command,omitempty"`
	Args       []string   `json:"args,omitempty"`
	WorkingDir string     `json:"workingDir,omitempty"`
	Env        []Variable `json:"env,omitempty"`
	Resources  Resources  `json:"resources"`
	Mounts     []Mount    `json:"volumeMounts,omitempty"`
	Security   *Security  `json:"securityContext,omitempty"`
	// Ports has no effect: all ports are open within a team's network.
	Ports []struct {
		Name     string `json:"name,omitempty"`
		Port     int32  `json:"containerPort"`
		Protocol string `json:"protocol,omitempty"`
	} `json:"ports,omitempty"`
	// ResizePolicy changes nothing, because a resize is refused.
	ResizePolicy []struct {
		Resource string `json:"resourceName"`
		Restart  string `json:"restartPolicy"`
	} `json:"resizePolicy,omitempty"`

	Stdin         *bool   `json:"stdin,omitempty" default:"false"`
	StdinOnce     *bool   `json:"stdinOnce,omitempty" default:"false"`
	TTY           *bool   `json:"tty,omitempty" default:"false"`
	MessagePath   *string `json:"terminationMessagePath,omitempty" default:"/dev/termination-log"`
	MessagePolicy *string `json:"terminationMessagePolicy,omitempty" default:"File"`
}

// Resources has amounts by the names of resources.
type Resources struct {
	Limits   map[string]Quantity `json:"limits,omitempty"`
	Requests map[string]Quantity `json:"requests,omitempty"`
}

// Variable is an environment variable.
type Variable struct {
	Name  string  `json:"name"`
	Value string  `json:"value,omitempty"`
	From  *Source `json:"valueFrom,omitempty"`
}

// Source is where the value of a variable comes from.
type Source struct {
	Field *struct {
		APIVersion string `json:"apiVersion,omitempty"`
		Path       string `json:"fieldPath"`
	} `json:"fieldRef,omitempty"`
	ConfigMap *struct {
		KeyReference
		Optional bool `json:"optional,omitempty"`
	} `json:"configMapKeyRef,omitempty"`
	Secret *struct {
		KeyReference
		Optional *bool `json:"optional,omitempty" default:"false"`
	} `json:"secretKeyRef,omitempty"`
}

// KeyReference names one value of a config map or a secret.
type KeyReference struct {
	Name string `json:"name"`
	Key  string `json:"key"`
}

// Mount puts a volume into the container.
type Mount struct {
	Name     string `json:"name"`
	Path     string `json:"mountPath"`
	SubPath  string `json:"subPath,omitempty"`
	ReadOnly bool   `json:"readOnly,omitempty"`

	Propagation *string `json:"mountPropagation,omitempty" default:"None"`
}

// Volume has at most one source. Without any, it is an empty directory.
type Volume struct {
	Name     string `json:"name"`
	EmptyDir *struct {
		Medium string `json:"medium,omitempty"`
	} `json:"emptyDir,omitempty"`
	ConfigMap *struct {
		Name string `json:"name"`
		Files
		Optional bool `json:"optional,omitempty"`
	} `json:"configMap,omitempty"`
	Secret *struct {
		Name string `json:"secretName"`
		Files
		Optional *bool `json:"optional,omitempty" default:"false"`
	} `json:"secret,omitempty"`
	Claim *struct {
		Name     string `json:"claimName"`
		ReadOnly bool   `json:"readOnly,omitempty"`
	} `json:"persistentVolumeClaim,omitempty"`
}

// Files selects the keys that become the files of a volume.
type Files struct {
	Items       []Item  `json:"items,omitempty"`
	DefaultMode *uint32 `json:"defaultMode,omitempty"`
}

// Item is one file of a volume.
type Item struct {
	Key  string  `json:"key"`
	Path string  `json:"path"`
	Mode *uint32 `json:"mode,omitempty"`
}

// The phases of a pod.
const (
	Pending   = "Pending"
	Running   = "Running"
	Succeeded = "Succeeded"
	Failed    = "Failed"
	Unknown   = "Unknown"
)

// Bound is the phase of every claim.
const Bound = "Bound"

// PodStatus is the status of a pod. That of a claim has only a phase.
type PodStatus struct {
	Phase      string            `json:"phase,omitempty"`
	Reason     string            `json:"reason,omitempty"`
	Message    string            `json:"message,omitempty"`
	Conditions []Condition       `json:"conditions,omitempty"`
	PodIP      string            `json:"podIP,omitempty"`
	StartTime  time.Time         `json:"startTime,omitzero"`
	Containers []ContainerStatus `json:"containerStatuses,omitempty"`
}

// Ended reports whether the pod will never run again.
func (s *PodStatus) Ended() bool { return s.Phase == Succeeded || s.Phase == Failed }

// Condition is a fact about a pod.
type Condition struct {
	Type    string `json:"type"`
	Status  string `json:"status"` // "True" or "False"
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
}

// ContainerStatus is the status of a pod's container. Clients require each field that is never omitted.
type ContainerStatus struct {
	Name         string `json:"name"`
	Image        string `json:"image"`
	ImageID      string `json:"imageID"`
	ContainerID  string `json:"containerID,omitempty"`
	Ready        bool   `json:"ready"`
	Started      bool   `json:"started"`
	RestartCount int    `json:"restartCount"`
	State        struct {
		Waiting    *State `json:"waiting,omitempty"`
		Running    *State `json:"running,omitempty"`
		Terminated *State `json:"terminated,omitempty"`
	} `json:"state"`
}

// State has the details of a container that waits, runs or has ended.
type State struct {
	ExitCode *int      `json:"exitCode,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	Message  string    `json:"message,omitempty"`
	Started  time.Time `json:"startedAt,omitzero"`
	Finished time.Time `json:"finishedAt,omitzero"`
}
