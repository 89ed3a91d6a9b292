package agent

import (
	"testing"

	"mezzo/api/features"
	"mezzo/api/link"
)

// TestDiskReport changes the volumes between the Hello and the Welcome. A master of release 0.1.0 must not get the new message.
func TestDiskReport(t *testing.T) {
	for want, understood := range []*features.Set{nil, features.Link.Handshake("next")} {
		disk := &link.Disk{Id: "D"}
		out := newOutbox(t.Context().Done(), func(error) {})
		d := &diskReport{master: &uplink{}, current: func() *link.Disk { return disk }}
		h := &link.Hello{}
		d.addTo(h)
		wantEqual(t, "the disk in the Hello", h.GetDisk().GetId(), "D")
		disk = &link.Disk{Id: "D", VolumesRevision: 7}
		d.report()
		d.master.stream = out
		d.attached(&link.Welcome{Features: understood})
		wantEqual(t, "the reported revision", d.reported.GetVolumesRevision(), uint64(7*want))
	}
}
