package gateway

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/history"
	"mezzo/api/wire/link"
)

// TestHistoryCollector checks that historyCollector returns the newest records of all agents, even
// though it narrows the query for later agents, and that narrowing saves most of the traffic. The
// expected result comes from sorting all records.
func TestHistoryCollector(t *testing.T) {
	const limit = 20
	rng := rand.New(rand.NewPCG(1, 2))
	collector := historyCollector{limit: limit}
	sent := 0            // records that the agents returned
	var endTimes []int64 // of all records, returned or not
	// Each simulated agent has 20 records with random end times. It omits those that ended before
	// the query's Since, which the collector raises as answers arrive.
	for agent := range 100 {
		q := collector.narrow(&history.Query{Limit: proto.Uint32(limit)})
		answer := &link.HistoryAnswer{}
		for n := range limit {
			ended := 1 + rng.Int64N(1_000_000)
			endTimes = append(endTimes, ended)
			if ended >= q.GetSince().GetNanoseconds() {
				answer.Records = append(answer.Records, &history.Record{
					ContainerId: proto.String(fmt.Sprint(agent, "-", n)), Ended: &v1.TimeInfo{Nanoseconds: &ended}, Task: &v1.Task{},
				})
			}
		}
		sent += len(answer.GetRecords())
		collector.add(answer)
	}
	slices.Sort(endTimes)
	slices.Reverse(endTimes)
	out := collector.answer()
	var got []int64
	for _, r := range out.GetRecords() {
		got = append(got, r.GetEnded().GetNanoseconds())
	}
	if !slices.Equal(got, endTimes[:limit]) || !out.GetMore() {
		t.Errorf("got %v, more %t; want %v, more true", got, out.GetMore(), endTimes[:limit])
	}
	if sent > len(endTimes)/4 {
		t.Errorf("%d of %d records were sent, want at most a quarter", sent, len(endTimes))
	}
}

// TestHistoryCollectorKeepsExactMatches checks that newer tasks with similar IDs hide neither a job's tasks nor a task of that name.
func TestHistoryCollectorKeepsExactMatches(t *testing.T) {
	query := &history.Query{Task: new("job.1")}
	collector := historyCollector{query: query, limit: 3}
	answer := func(id, name string, ended int64) {
		if ended >= collector.narrow(query).GetSince().GetNanoseconds() {
			task := &v1.Task{TaskId: &v1.TaskID{Value: &id}, Name: &name}
			collector.add(&link.HistoryAnswer{Records: []*history.Record{{Task: task, Ended: &v1.TimeInfo{Nanoseconds: &ended}}}})
		}
	}
	for i := range int64(100) {
		answer(fmt.Sprint("job.1", i), "job", 10+i)
	}
	answer("job.1", "job", 1)
	answer("job.1~2", "job", 2)
	answer("other", "job.1", 3)
	var got []string
	for _, r := range collector.answer().GetRecords() {
		got = append(got, r.GetTask().GetTaskId().GetValue())
	}
	if want := []string{"other", "job.1~2", "job.1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
