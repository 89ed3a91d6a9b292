package agent

import (
	"mezzo/api/bounds"
	"mezzo/api/ledger"
	"mezzo/api/mesos/v1/executor"
)

// unreadLimit limits the bytes of schedulers' messages that executors have not read yet.
var unreadLimit = ledger.Limit{Each: 128 * bounds.MiB, Total: 512 * bounds.MiB, OpenToAnonymous: true}

// unread counts the bytes of the messages that wait in executors' streams. Only the loop uses it.
type unread struct {
	pool     *ledger.Pool
	backlogs map[<-chan *executor.Event]*backlog // from a stream's first event until its reader has left
}

// backlog describes the newest events of a stream. They include all that are still in its channel.
type backlog struct {
	account string
	sizes   []int64 // the oldest first; 0 for an event that is no message
}

func newUnread() *unread {
	return &unread{pool: ledger.NewPool(unreadLimit), backlogs: map[<-chan *executor.Event]*backlog{}}
}

// admit charges an event that is about to enter a stream. It returns false for a message that must be dropped.
func (u *unread) admit(stream <-chan *executor.Event, account string, e *executor.Event) bool {
	b := u.backlogs[stream]
	if b == nil {
		b = &backlog{account: account}
		u.backlogs[stream] = b
	}
	u.refund(b, len(stream))
	size := int64(len(e.GetMessage().GetData()))
	if size > u.pool.Room(b.account) {
		for other, theirs := range u.backlogs {
			u.refund(theirs, len(other))
		}
	}
	if u.pool.Take(b.account, size) != nil {
		return false
	}
	b.sizes = append(b.sizes, size)
	return true
}

// refund stops charging for all but the newest events of a stream.
func (u *unread) refund(b *backlog, keep int) {
	for ; len(b.sizes) > keep; b.sizes = b.sizes[1:] {
		u.pool.Add(b.account, -b.sizes[0])
	}
}

// forget refunds the events of a stream whose reader has left.
func (u *unread) forget(stream <-chan *executor.Event) {
	if b := u.backlogs[stream]; b != nil {
		u.refund(b, 0)
		delete(u.backlogs, stream)
	}
}
