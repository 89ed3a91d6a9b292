// Package views defines the JSON of the masters' read API, which the commands, the web page and scripts use.
// docs/reference/api.md describes the requests. The package is pure.
//
// Each answer has only what the caller may see, also in its totals. Lists are never null. Names and
// messages come from tenants and agents, and may contain any character.
//
// ui/src/api/types.ts is generated from this package: go test ./api/mezzo/views -update.
//
//mezzo:pure package
package views

// Path is the prefix of all requests.
const Path = "/views"

// Amounts are quantities of the common resources.
type Amounts struct {
	CPUs      float64 `json:"cpus"`
	MemBytes  float64 `json:"mem_bytes"`
	DiskBytes float64 `json:"disk_bytes,omitempty"`
	GPUs      float64 `json:"gpus,omitempty"`
	// Other has the scalar resources that operators have defined, by name.
	Other map[string]float64 `json:"other,omitempty"`
}

// Usage is what a task or a machine really uses, or the sum over several tasks.
type Usage struct {
	CPUs     float64 `json:"cpus"`
	MemBytes float64 `json:"mem_bytes"` // the working set

	// The other fields are not set in a sum.

	CPUSeconds   float64 `json:"cpu_seconds,omitempty"` // all CPU time so far
	PeakMemBytes float64 `json:"peak_mem_bytes,omitempty"`
	// Throttled is the share of periods, from 0 to 1, in which the CPU limit stopped the task.
	Throttled float64 `json:"throttled,omitempty"`
	// CPUPressure is the share of the last 10 s, from 0 to 1, in which a process waited for a CPU.
	CPUPressure float64 `json:"cpu_pressure,omitempty"`
	MemPressure float64 `json:"mem_pressure,omitempty"` // likewise for memory
	IOPressure  float64 `json:"io_pressure,omitempty"`  // likewise for disks
	OOMKills    float64 `json:"oom_kills,omitempty"`    // processes killed for lack of memory
	DiskBytes   float64 `json:"disk_bytes,omitempty"`   // the disk space that a task uses
	Frozen      bool    `json:"frozen,omitempty"`       // the agent has frozen the task because the disk is nearly full
	// IO and Network are only set for tasks and executors. Network is not set on the host's network.
	IO      *Traffic `json:"io,omitempty"` // In is read from disks, and Out is written to them
	Network *Traffic `json:"network,omitempty"`
	// Unknown names the fields that are 0 only because they are not measured: "cpus", "mem_bytes", "throttled",
	// "cpu_pressure" or "mem_pressure".
	Unknown []string `json:"unknown,omitempty"`
}

// Traffic counts the bytes that move into and out of a task.
type Traffic struct {
	InBytes  float64 `json:"in_bytes"` // since the task started
	OutBytes float64 `json:"out_bytes"`
	InRate   float64 `json:"in_rate"` // in bytes per second
	OutRate  float64 `json:"out_rate"`
}

// MaxLimit is the largest number of items on a page.
const MaxLimit = 1000

// List is one page of a sorted list.
type List[T any] struct {
	Items []T `json:"items"`
	Total int `json:"total"` // the items on all pages
	// States counts the items by state. It applies all filters except that on the state.
	States map[string]int `json:"states"`
	// Next is the value of ?cursor= for the next page. It is empty on the last one.
	Next string `json:"next,omitempty"`
	// Incomplete explains why items may be missing, such as agents that did not answer.
	Incomplete string `json:"incomplete,omitempty"`
	// Guess is a name or ID that resembles ?ref=, if that matches nothing.
	Guess string `json:"guess,omitempty"`
}

// Kind is a kind of object.
type Kind string

// The kinds of objects.
const (
	KindTask      Kind = "task"
	KindService   Kind = "service"
	KindJob       Kind = "job"
	KindAgent     Kind = "agent"
	KindFramework Kind = "framework"
	KindRole      Kind = "role"
	KindVolume    Kind = "volume"
	KindMaster    Kind = "master"
)

// Ref names an object, with all that a link to it needs.
type Ref struct {
	Kind Kind   `json:"kind"`
	ID   string `json:"id"`   // of a service, job or role: its name; of a master: its address
	Name string `json:"name"` // for people

	Framework string `json:"framework,omitempty"` // the ID of a task's framework
	Agent     string `json:"agent,omitempty"`     // the ID of the agent of a task or volume
	Team      string `json:"team,omitempty"`      // of a service or job
	Project   string `json:"project,omitempty"`   // of a service or job; empty for a one-off job, whose ID is that of `mezzo queue`

	MayReadFiles bool `json:"may_read_files,omitempty"` // as in Task; only for the target of a Problem, or the task of an Event
}

// Label is a key with a value. Keys may repeat.
type Label struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}
