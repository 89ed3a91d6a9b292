package replog

import "slices"

// candidates are the addresses of the replicas that the leader may make voters: the listed and the invited
// ones, unless they are being retired.
type candidates struct {
	listed   []string // Config.Peers, or the list of SetPeers
	invited  []string // the list of Invite
	retiring []string // one entry for each call of Retire that has not ended
}

// updatePeers passes the candidates to the core.
func (lp *loop) updatePeers() {
	c := lp.candidates
	peers := slices.DeleteFunc(slices.Concat(c.listed, c.invited), func(addr string) bool { return slices.Contains(c.retiring, addr) })
	peers = append(peers, lp.log.cfg.Addr)
	slices.Sort(peers)
	lp.core.SetPeers(slices.Compact(peers))
}
