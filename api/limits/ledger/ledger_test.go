package ledger

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// takeAll lets an account take one step after the other until it is refused, and returns what it then holds.
func takeAll(p *Pool, account string, step int64) int64 {
	for p.Take(account, step) == nil {
	}
	return p.Held(account)
}

// TestGreedyAccounts checks the example of the package comment.
func TestGreedyAccounts(t *testing.T) {
	p := NewPool(Limit{Each: Unlimited, Total: 256})
	var got []int64
	for i := range 9 {
		got = append(got, takeAll(p, strconv.Itoa(i), 1))
	}
	if want := []int64{192, 32, 16, 8, 4, 2, 1, 1, 0}; !slices.Equal(got, want) {
		t.Errorf("the accounts got %v, want %v", got, want)
	}
}

// TestDefaultsLeaveRoom checks that ten tenants that take all they can leave something of each limit to an eleventh.
func TestDefaultsLeaveRoom(t *testing.T) {
	for _, l := range Defaults() {
		p := NewPool(l)
		for i := range 10 {
			p.Add(strconv.Itoa(i), p.Room(strconv.Itoa(i)))
		}
		if p.Held("0") != l.Each || p.Room("other") == 0 {
			t.Errorf("%s: the first tenant got %d of its %d, and the last one has room for %d", l.Kind, p.Held("0"), l.Each, p.Room("other"))
		}
	}
}

func TestRefusals(t *testing.T) {
	p := Settings{"memory": 2 * mb, "memory@team:big": 7 * mb, "memory.total": 8 * mb, "memory_of_others": 1}.Pool(Memory)
	p.limit.Soft = false
	p.Add("team:shop", 3*mb) // what exists is recorded, whatever the limit
	for _, c := range []struct {
		account string
		n       int64
		want    []string // parts of the refusal
	}{
		{"team:shop", 0, nil},
		{"team:shop", 1, []string{"team shop has 3MiB", "its limit is 2MiB", "end some", "memory@team:shop in the masters' --account_limits"}},
		{"team:big", 3 * mb, nil},
		{"team:big", 4 * mb, []string{"team big", "4MiB more", "3MiB of 8MiB", "last quarter", "memory.total"}},
		{"", 5 * mb, nil},
		{"", 6 * mb, []string{"callers without an account", "memory.total"}},
	} {
		err := p.Check(c.account, c.n)
		if errors.Is(err, errs.Exhausted) != (c.want != nil) {
			t.Fatalf("%d more for %q: %v", c.n, c.account, err)
		}
		for _, part := range c.want {
			if !strings.Contains(errs.Text(err), part) {
				t.Errorf("%q lacks %q", err, part)
			}
		}
	}
	p.Add("team:shop", -3*mb)
	if uses := p.Uses(); len(uses) != 0 || p.All() != 0 {
		t.Errorf("after the refund: %v", uses)
	}
}

func TestNamesOfSettings(t *testing.T) {
	for key, valid := range map[string]bool{
		"memory": true, "memory.total": true, "memory@ann@example.com": true, "log_writes@team:shop": true,
		"mem": false, "memory@": false, "memory.total@ann": false, "log_writes.total": false, "": false,
	} {
		if _, err := Describe(key); (err == nil) != valid {
			t.Errorf("%q: %v", key, err)
		}
	}
}

func TestOnlyCallGetsAnyAmount(t *testing.T) {
	s := NewShared(Limit{Each: 100, Total: Unlimited})
	if err := errors.Join(s.TakeFor("ann", 0, 90), s.TakeFor("ann", 90, 90), s.TakeFor("bob", 0, 50), s.TakeFor("bob", 0, 50)); err != nil {
		t.Fatal(err)
	}
	if s.TakeFor("ann", 0, 1) == nil || s.TakeFor("bob", 50, 1) == nil {
		t.Error("a second call exceeded the limit")
	}
}

func TestFootprintCountsElements(t *testing.T) {
	labels := &v1.Labels{}
	for range 10_000 {
		labels.Labels = append(labels.Labels, &v1.Label{})
	}
	if got := Footprint(labels, proto.Size(labels)); got < 10_000*56 { // the size of a v1.Label
		t.Errorf("10,000 labels count as %d bytes", got)
	}
}

func TestQueueSharesTime(t *testing.T) {
	var q Queue[int64] // an item is its cost
	for range 1000 {
		q.Push("heavy", 100)
	}
	served := map[string]int64{}
	serve := func(items int) {
		for range items {
			account, cost, _ := q.Pop()
			served[account] += cost
			q.Done(account, cost)
		}
	}
	serve(500)
	clear(served)
	for range 1000 {
		q.Push("light", 1)
	}
	serve(1010)
	// The late account has saved up nothing, and the early one owes nothing for the time in which it was alone.
	if served["light"] != 1000 || served["heavy"] != 1000 {
		t.Errorf("the accounts got %v, want 1000 each", served)
	}
}

func TestQueueKeepsOrderAndSkipsBusyAccounts(t *testing.T) {
	var q Queue[int]
	q.Push("ann", 1)
	q.Push("ann", 2)
	_, first, _ := q.Pop()
	for i := range 5000 { // many accounts come and go meanwhile
		q.Push(strconv.Itoa(i), 0)
		account, _, _ := q.Pop()
		q.Done(account, 1)
	}
	if q.IsReady() || q.Len() != 1 || len(q.lanes) > 2048 {
		t.Fatalf("ready: %t, with %d items in %d lanes", q.IsReady(), q.Len(), len(q.lanes))
	}
	q.Done("ann", 1)
	if _, second, _ := q.Pop(); first != 1 || second != 2 {
		t.Errorf("got the items %d and %d", first, second)
	}
}

func TestMeter(t *testing.T) {
	m, now := NewMeter(Limit{Each: 10, Total: Unlimited, OpenToAnonymous: true}), time.Unix(1000, 0)
	for _, account := range []string{"ann", ""} {
		m.Spend(now, account, 10*int64(Burst.Seconds())+30)
	}
	m.Spend(now, "bob", 100)
	got := []time.Duration{m.Delay(now, "ann"), m.Delay(now.Add(3*time.Second), "ann"), m.Delay(now, "bob"), m.Delay(now, "")}
	if want := []time.Duration{3 * time.Second, 0, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("the delays are %v, want %v", got, want)
	}
	if uses := m.Uses(now.Add(time.Minute)); len(uses) != 1 || uses[0].Used != 630 || *uses[0].Allowed != 1200 {
		t.Errorf("after a minute: %+v", uses)
	}
}

// TestExcessOfOneAccount checks that an account that has grown far beyond its ceiling leaves room for another.
func TestExcessOfOneAccount(t *testing.T) {
	p := Settings{"memory": 100, "memory.total": 400}.Pool(Memory)
	p.Add("greedy", 10_000)
	if p.Room("greedy") != 0 || p.Room("modest") != 100 {
		t.Errorf("the accounts have room for %d and %d, want 0 and 100", p.Room("greedy"), p.Room("modest"))
	}
	p.Add("greedy", -10_000)
	if got := p.Room(""); got != 400 {
		t.Errorf("%d of 400 are free after the refund", got)
	}
}
