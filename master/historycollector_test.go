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

// TestHistoryCollector checks that historyCollector returns the newest records of all agents, even
// though it narrows the query for later agents, and that narrowing saves most of the traffic. The
// expected result comes from sorting all records.
func TestHistoryCollector(t *testing.T) {
	const limit = 20
	rng := rand.New(rand.NewPCG(1, 2))
	collector := historyCollector{limit: limit}
	sent := 0       // records that the agents returned
	var all []int64 // end times of all records, returned or not
	// Each simulated agent has limit records with random end times, and returns only those that
	// match the Since of the narrowed query.
	for agent := range 100 {
		q := collector.narrow(&history.Query{Limit: proto.Uint32(limit)})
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
		collector.add(answer)
	}
	slices.Sort(all)
	slices.Reverse(all)
	out := collector.answer()
	var got []int64
	for _, r := range out.GetRecords() {
		got = append(got, r.GetEnded().GetNanoseconds())
	}
	if !slices.Equal(got, all[:limit]) || !out.GetMore() {
		t.Errorf("got %v, want %v", got, all[:limit])
	}
	if sent > len(all)/4 {
		t.Errorf("%d of %d records were sent, want at most a quarter", sent, len(all))
	}
}
