package wiring

import (
	"net/netip"

	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/network/request"
)

// This file shares the machine's table of tracked flows among accounts. The kernel can't count flows by account cheaply, so
// the agent counts them once the table is half full, and names the tasks that may get no new ones. A rate on each
// account's new flows keeps it from filling the rest before the next count. No flow of a running task is ever deleted.
//
// The visitors of an account's published ports have a share of their own. So a tenant that connects to another's port
// can't stop that tenant's own connections.

// The sets that share the table of flows.
const (
	Payers      Set = "payers"       // address of a local task : a number for its account
	Full        Set = "full"         // address of a local task whose account may get no new flow
	FullVisited Set = "full_visited" // address of a task whose account's published ports may get no new flow
)

// Account returns the account of a tenant, which is its principal. It is empty for the tenants of an open cluster.
func Account(tenant string) string {
	_, principal := request.SplitTenant(tenant)
	return principal
}

// payer is an account that has local tasks.
type payer struct{ number, tasks int }

// accounts is the part of a Plan that fills the sets of this file.
type accounts struct {
	payers    map[string]*payer     // by account
	lastPayer int                   // the highest number that a payer ever had
	paidBy    map[netip.Addr]string // the account of each local task that has one
	full      []elementKey          // what SetFull has added
}

// setPayer notes the account of a local task; nil removes the task.
func (p *Plan) setPayer(a netip.Addr, m *Member) {
	if p.payers == nil {
		p.payers, p.paidBy = map[string]*payer{}, map[netip.Addr]string{}
	}
	if old, ok := p.paidBy[a]; ok {
		delete(p.paidBy, a)
		p.elements.remove(Payers, addressField(a))
		p.elements.remove(Full, addressField(a))
		p.payers[old].tasks--
		if p.payers[old].tasks == 0 {
			delete(p.payers, old)
		}
	}
	if m == nil || Account(m.Tenant) == "" {
		return
	}
	account := Account(m.Tenant)
	if p.payers[account] == nil {
		p.lastPayer++
		p.payers[account] = &payer{number: p.lastPayer}
	}
	p.payers[account].tasks++
	p.paidBy[a] = account
	p.elements.put(Payers, addressField(a), numberField(p.payers[account].number))
}

// TasksOf returns the number of local tasks that an account has.
func (p *Plan) TasksOf(account string) int {
	if payer := p.payers[account]; payer != nil {
		return payer.tasks
	}
	return 0
}

// Share names one part of the table of flows.
type Share struct {
	Account  string
	Visitors bool // the flows that arrive through the account's published ports, instead of its own
}

// FlowCounts counts the tracked flows of the machine. It shares no memory with its Plan.
type FlowCounts struct {
	Flows   map[Share]int
	Orphans int // flows of local addresses that no task has

	layout   Layout
	accounts map[netip.Addr]string // of all known tasks
	all      int
}

// NewFlowCounts returns empty counts.
func (p *Plan) NewFlowCounts() *FlowCounts {
	c := &FlowCounts{Flows: map[Share]int{}, layout: p.layout, accounts: make(map[netip.Addr]string, len(p.tasks))}
	for a, class := range p.tasks {
		c.accounts[a] = Account(class.Tenant)
	}
	return c
}

// Add counts a flow. One between two tasks belongs to the local task. The flows of the machine itself belong to no share.
func (c *FlowCounts) Add(f Flow) {
	c.all++
	subnet := c.layout.Subnet
	isLocal := func(a netip.Addr) bool {
		return c.layout.Owns(a) && a != HostAddress(subnet) && a != EntryAddress(subnet)
	}
	task, visitors := f.Client, false
	if !isLocal(f.Client) {
		from := c.layout.blockOf(f.Client)
		isProxied := f.Client == c.layout.Gateway || f.Client == HostAddress(subnet) // by this agent's HTTPS proxy or relay
		task, visitors = f.Server.Addr(), !c.layout.Used.Contains(f.Client) || f.Client == EntryAddress(from) || isProxied
	}
	switch account, known := c.accounts[task]; {
	case account != "":
		c.Flows[Share{account, visitors}]++
	case !known && isLocal(task):
		c.Orphans++
	}
}

// SmallShare returns the number of flows that each share may always have in a table of this size, even if the table is nearly full.
func SmallShare(size int) int { return size / 256 }

// Full returns the shares that may get no new flow in a table of this size. An eighth of it stays free, for the flows that
// come before the next count.
func (c *FlowCounts) Full(size int) map[Share]bool {
	full, total := map[Share]bool{}, int64(size-size/8)
	for share, held := range c.Flows {
		if held > SmallShare(size) && ledger.Room(int64(held), total-int64(c.all), total) == 0 {
			full[share] = true
		}
	}
	return full
}

// SetFull replaces the shares that get no new flows.
func (p *Plan) SetFull(full map[Share]bool) {
	for _, k := range p.full {
		p.elements.remove(k.set, k.key)
	}
	p.full = nil
	if len(full) == 0 {
		return
	}
	add := func(set Set, a netip.Addr) {
		p.elements.put(set, addressField(a), "")
		p.full = append(p.full, elementKey{set, addressField(a)})
	}
	for a, class := range p.tasks {
		account := Account(class.Tenant)
		if class.local[a] && full[Share{Account: account}] {
			add(Full, a)
		}
		if full[Share{account, true}] {
			add(FullVisited, a)
		}
	}
}
