package agent

import (
	"google.golang.org/protobuf/proto"

	"mezzo/agent/inbox"
	"mezzo/api/wire/link"
)

// diskReport is the part of the loop that reports the ID of the disk and the revision of its volumes to the master.
type diskReport struct {
	master  *uplink
	current func() *link.Disk
	due     chan struct{} // has a value if current has a new result

	reported *link.Disk // what the master has
}

// describeDisk returns the report about the disk, or nil while its ID is unknown.
func (l *loop) describeDisk() *link.Disk {
	disk := proto.CloneOf(l.volumes.Disk())
	if disk != nil {
		disk.RevertedUnixSeconds = l.journal.progress.Reverted
	}
	return disk
}

// changed asks for a report. Any goroutine may call it, also before the loop runs.
func (d *diskReport) changed() {
	select {
	case d.due <- struct{}{}:
	default:
	}
}

// watch has the loop report each change, until the agent stops. It runs in a worker.
func (d *diskReport) watch(loop *inbox.Inbox) {
	for {
		select {
		case <-d.due:
			loop.PostResult(d.report)
		case <-loop.Context().Done():
			return
		}
	}
}

// addTo adds the disk to h.
func (d *diskReport) addTo(h *link.Hello) {
	d.reported = d.current()
	h.Disk = d.reported
}

// report sends the disk unless the master has it.
func (d *diskReport) report() {
	if now := d.current(); d.master.stream != nil && !proto.Equal(now, d.reported) {
		d.reported = now
		d.master.send(&link.FromAgent{Message: &link.FromAgent_Disk{Disk: now}})
	}
}
