//mezzo:pure file

package ledger

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
)

// Kind names a limit of the masters.
type Kind string

// The limits of the masters. docs/reference/limits.md says what each counts.
const (
	Requests   Kind = "requests"
	Streams    Kind = "streams"
	Watches    Kind = "watches"
	Relays     Kind = "relays"
	CallMemory Kind = "call_memory"
	Unsent     Kind = "unsent"

	Frameworks Kind = "frameworks"
	Roles      Kind = "roles"
	Tasks      Kind = "tasks"
	Operations Kind = "operations"
	Filters    Kind = "filters"
	Memory     Kind = "memory"

	// Reservations applies to each agent alone.
	Reservations Kind = "reservations"

	Secrets        Kind = "secrets"
	SecretSpace    Kind = "secret_space"
	Uploads        Kind = "uploads"
	UploadSessions Kind = "upload_sessions"
	ServiceMemory  Kind = "service_memory"
	VariableSpace  Kind = "variable_space"

	ServiceAddresses Kind = "service_addresses"
	PublishedPorts   Kind = "published_ports"
	NetworkNames     Kind = "network_names"

	// These two are amounts per second; see Meter.
	SchedulerTime Kind = "scheduler_time"
	LogWrites     Kind = "log_writes"
)

const mb, gb = 1 << 20, 1 << 30

// Defaults returns the limits of a master without --account_limits.
func Defaults() []Limit {
	open := func(l Limit) Limit {
		l.OpenToAnonymous = true
		return l
	}
	return []Limit{
		open(Limit{Kind: Requests, What: "requests in progress", Each: 10_000, Total: 50_000, Fix: "wait for their answers"}),
		open(Limit{Kind: Streams, What: "open streams", Each: 6000, Total: 30_000, Fix: "close some"}),
		{Kind: Watches, What: "open watches", Each: 1024, Total: 4096, Fix: "close some browser tabs or commands"},
		{Kind: Relays, What: "requests relayed to agents", Each: 1024, Total: 4096, Fix: "close some logs or terminals"},
		open(Limit{Kind: CallMemory, What: "memory for large calls", Unit: Bytes, Each: 256 * mb, Total: 512 * mb,
			Soft: true, Fix: "wait for their answers"}),
		open(Limit{Kind: Unsent, What: "unread events, answers and launches", Unit: Bytes, Each: 128 * mb, Total: 512 * mb,
			Soft: true, Fix: "close the slow clients"}),

		open(Limit{Kind: Frameworks, What: "frameworks", Each: 1000, Total: 10_000, Fix: "end some"}),
		open(Limit{Kind: Roles, What: "parts of the roles of frameworks", Each: 20_000, Total: 200_000,
			Fix: "subscribe with fewer or shorter roles"}),
		open(Limit{Kind: Tasks, What: "tasks and executors", Each: 500_000, Total: 2_000_000,
			Fix: "acknowledge terminal status updates, wait for tasks to end"}),
		open(Limit{Kind: Operations, What: "pending and unacknowledged operations", Each: 10_000, Total: 100_000,
			Fix: "acknowledge their statuses"}),
		open(Limit{Kind: Filters, What: "filters of declined offers", Each: 1_000_000, Total: 4_000_000, Fix: "use SUPPRESS"}),
		open(Limit{Kind: Memory, What: "the leader's memory for frameworks, tasks and operations", Unit: Bytes, Each: gb, Total: 4 * gb,
			Soft: true, Fix: "end some, give them smaller descriptions"}),
		open(Limit{Kind: Reservations, What: "reservations and volumes on this agent", Each: 128, Total: 512,
			Soft: true, Fix: "remove some, give them fewer and shorter labels, use another agent"}),

		{Kind: Secrets, What: "secrets", Each: 500, Total: Unlimited, Fix: "remove some with `mezzo secret rm`"},
		{Kind: SecretSpace, What: "space for secrets", Unit: Bytes, Each: 40 * mb, Total: 256 * mb, Fix: "remove some with `mezzo secret rm`"},
		{Kind: Uploads, What: "space for uploads", Unit: Bytes, Each: 20 * gb, Total: 100 * gb, Fix: "remove some with `mezzo image rm`"},
		{Kind: UploadSessions, What: "uploads in progress", Each: 32, Total: 4096, Fix: "try again in a few minutes"},
		{Kind: ServiceMemory, What: "the leader's memory for services and jobs", Unit: Bytes, Each: 256 * mb, Total: 4 * gb,
			Soft: true, Fix: "remove some services, replicas or waiting jobs"},

		{Kind: VariableSpace, What: "space for variables", Unit: Bytes, Each: 64 * mb, Total: gb, Soft: true, Fix: "expunge some"},
		{Kind: ServiceAddresses, What: "service addresses", Each: 8192, Total: Unlimited,
			Fix: "reuse the name of a service (see `mezzo network services`), end some and wait for an hour"},
		{Kind: PublishedPorts, What: "ports published on every agent", Each: 1024, Total: 16_384,
			Fix: "publish fewer, use mezzo.publish_local"},
		{Kind: NetworkNames, What: "space for the names and published ports of tasks, counted once for each network", Unit: Bytes,
			Each: 32 * mb, Total: 512 * mb, Fix: "use fewer networks and ports and shorter aliases, end some tasks and wait for an hour"},

		open(Limit{Kind: SchedulerTime, What: "time of the scheduler of services", Unit: Nanoseconds, Each: int64(time.Second / 2),
			Total: Unlimited}),
		open(Limit{Kind: LogWrites, What: "writes to the masters' log", Unit: Bytes, Each: 4 * mb, Total: Unlimited}),
	}
}

// totalSuffix follows a Kind in the name of the setting for all accounts together.
const totalSuffix = ".total"

// Settings has the limits that an admin has changed. A key is KIND for the ceiling of each account, KIND@ACCOUNT for that
// of one account, or KIND.total. With nil, all limits have their defaults.
type Settings map[string]int64

// joinsTeams is the key that JoinTeams sets. Describe refuses it, so no flag can.
const joinsTeams = "(teams)"

// JoinTeams returns s with one account for all teams. A cluster that stores no teams needs that, because its members could
// otherwise get any number of accounts.
func (s Settings) JoinTeams() Settings {
	joined := Settings{joinsTeams: 1}
	maps.Copy(joined, s)
	return joined
}

// Describe returns the default of the limit that a key of Settings changes.
//
// Errors: errs.Invalid, with the valid names.
func Describe(key string) (Limit, error) {
	name, account, forOne := strings.Cut(key, "@")
	name, forAll := strings.CutSuffix(name, totalSuffix)
	var names []string
	for _, l := range Defaults() {
		names = append(names, string(l.Kind))
		switch {
		case string(l.Kind) != name:
		case forOne && (forAll || account == ""):
			return l, fmt.Errorf("%q: want %s@team:NAME for a team, or %[2]s@NAME for an account: %w", key, name, errs.Invalid)
		case forAll && (l.Kind.IsRate() || l.Kind == ServiceAddresses):
			return l, fmt.Errorf("%q: %s has no total that can be set: %w", key, name, errs.Invalid)
		default:
			return l, nil
		}
	}
	return Limit{}, fmt.Errorf("there is no limit %q; the limits are %s: %w", name, strings.Join(names, ", "), errs.Invalid)
}

// IsRate reports whether the limit is an amount per second.
func (k Kind) IsRate() bool { return k == SchedulerTime || k == LogWrites }

// Limit returns a limit with the admin's changes.
func (s Settings) Limit(k Kind) Limit {
	all := Defaults()
	l := all[slices.IndexFunc(all, func(l Limit) bool { return l.Kind == k })]
	l.Others, l.JoinsTeams = map[string]int64{}, s[joinsTeams] != 0
	for key, n := range s {
		n = min(n, Unlimited)
		switch rest, ok := strings.CutPrefix(key, string(k)); {
		case !ok:
		case rest == "":
			l.Each = n
		case rest == totalSuffix:
			l.Total = n
		case rest[0] == '@':
			l.Others[rest[1:]] = n
		}
	}
	return l
}

// Pool returns an empty pool for a limit.
func (s Settings) Pool(k Kind) *Pool { return NewPool(s.Limit(k)) }
