package master

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/history"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
)

// TestGathered checks that historyCollector returns the newest records of all agents, even though it
// narrows the query for later agents, and that narrowing saves most of the traffic. The expected
// result comes from sorting all records.
func TestGathered(t *testing.T) {
	const limit = 20
	rng := rand.New(rand.NewPCG(1, 2))
	g, sent, all := historyCollector{limit: limit}, 0, []int64(nil)
	for agent := range 100 {
		q := g.narrow(&history.Query{Limit: proto.Uint32(limit)})
		answer := &link.HistoryAnswer{}
		for n := range limit {
			ended := 1 + rng.Int64N(1_000_000)
			all = append(all, ended)
			if ended >= q.GetSince().GetNanoseconds() {
				answer.Records = append(answer.Records, &history.Record{
					ContainerId: proto.String(fmt.Sprint(agent, "-", n)), Ended: &v1.TimeInfo{Nanoseconds: &ended}, Task: &v1.Task{},
				})
			}
		}
		sent += len(answer.GetRecords())
		g.add(answer)
	}
	slices.Sort(all)
	slices.Reverse(all)
	out := g.answer()
	var got []int64
	for _, r := range out.GetRecords() {
		got = append(got, r.GetEnded().GetNanoseconds())
	}
	if !slices.Equal(got, all[:limit]) || !out.GetMore() {
		t.Errorf("got %v, want %v", got, all[:limit])
	}
	if sent > len(all)/4 {
		t.Errorf("%d of %d records were sent", sent, len(all))
	}
}
