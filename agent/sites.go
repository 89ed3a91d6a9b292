package agent

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"mezzo/agent/core"
	"mezzo/api/mezzo/sites"
	"mezzo/network/visit"
)

// firstAnswerTimeout is how long a new replica may take to answer a request for "/". Its first request is often slow.
const firstAnswerTimeout = 30 * time.Second

// visitAll requests "/" from a task for those of its routes whose ports are in served. It stops at the first bad answer.
func visitAll(ctx context.Context, task netip.Addr, routes []sites.Route, served []int) (answers []core.SiteAnswer) {
	for _, route := range routes {
		if !slices.Contains(served, route.Port) {
			continue
		}
		visiting, cancel := context.WithTimeout(ctx, firstAnswerTimeout)
		status, _ := visit.Get(visiting, netip.AddrPortFrom(task, uint16(route.Port)), route.Name) // 0 after an error
		cancel()
		answers = append(answers, core.SiteAnswer{Route: route, Status: status})
		if !sites.IsGoodAnswer(status) {
			break
		}
	}
	return answers
}
