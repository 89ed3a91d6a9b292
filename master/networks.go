package master

import "net/netip"

// networks returns the networks that this machine's site visibly uses, and the addresses of those masters that are not known by name.
func (m *Master) networks() (all []netip.Prefix) {
	if m.deps.SiteNetworks != nil {
		all, _ = m.deps.SiteNetworks() // agents check the range against their own routes anyway
	}
	if m.contender == nil {
		return all
	}
	for _, master := range m.contender.Masters() {
		if a, err := netip.ParseAddrPort(master); err == nil {
			all = append(all, netip.PrefixFrom(a.Addr(), a.Addr().BitLen()))
		}
	}
	return all
}
