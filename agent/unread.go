package agent

import (
	"google.golang.org/protobuf/proto"

	"mezzo/api/bounds"
	"mezzo/api/ledger"
	"mezzo/api/mesos/v1/executor"
)

var (
	// unreadLimit limits the bytes of schedulers' messages that executors have not read yet.
	unreadLimit = ledger.Limit{Each: 128 * bounds.MiB, Total: 512 * bounds.MiB, OpenToAnonymous: true}
	// unreadLaunchLimit does the same for launches. Each is a copy of its task, which stays in a stream after the task has
	// ended, and after the executor has subscribed again. The limit is twice what the masters let an account run on an agent.
	unreadLaunchLimit = ledger.Limit{Each: 256 * bounds.MiB, Total: 1024 * bounds.MiB, OpenToAnonymous: true}
)

// unread counts the bytes of the messages and launches that wait in executors' streams. Only the loop uses it.
type unread struct {
	messages, launches *ledger.Pool
	backlogs           map[<-chan *executor.Event]*backlog // from a stream's first event until its reader has left
}

// backlog describes the newest events of a stream. They include all that are still in its channel.
type backlog struct {
	account       string
	charges       []eventCharge // the oldest first
	executorBytes int64         // the executor's description, which all launches share; 0 before the first launch
}

// eventCharge is what one event costs. Small kinds of events cost nothing.
type eventCharge struct {
	pool  *ledger.Pool
	bytes int64
}

func newUnread() *unread {
	return &unread{
		messages: ledger.NewPool(unreadLimit), launches: ledger.NewPool(unreadLaunchLimit), backlogs: map[<-chan *executor.Event]*backlog{},
	}
}

// admit charges an event that is about to enter a stream. It returns false for a message or a launch that has no room.
func (u *unread) admit(stream <-chan *executor.Event, account string, e *executor.Event) bool {
	b := u.backlogs[stream]
	if b == nil {
		b = &backlog{account: account}
		u.backlogs[stream] = b
	}
	b.refund(len(stream))
	charge, once := eventCharge{u.messages, int64(len(e.GetMessage().GetData()))}, int64(0)
	if task := e.GetLaunch().GetTask(); task != nil {
		shared := footprint(task.GetExecutor())
		charge = eventCharge{u.launches, max(0, footprint(task)-shared)}
		once = max(0, shared-b.executorBytes)
	}
	if charge.bytes+once > charge.pool.Room(b.account) {
		for other, theirs := range u.backlogs {
			theirs.refund(len(other))
		}
	}
	if charge.pool.Take(b.account, charge.bytes+once) != nil {
		return false
	}
	b.charges = append(b.charges, charge)
	b.executorBytes += once
	return true
}

func footprint(m proto.Message) int64 { return ledger.Footprint(m, proto.Size(m)) }

// refund stops charging for all but the newest events of a stream.
func (b *backlog) refund(keep int) {
	for ; len(b.charges) > keep; b.charges = b.charges[1:] {
		b.charges[0].pool.Add(b.account, -b.charges[0].bytes)
	}
}

// forget refunds the events of a stream whose reader has left.
func (u *unread) forget(stream <-chan *executor.Event) {
	if b := u.backlogs[stream]; b != nil {
		b.refund(0)
		u.launches.Add(b.account, -b.executorBytes)
		delete(u.backlogs, stream)
	}
}
