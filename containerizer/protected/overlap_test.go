package protected

import (
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestExposedBy(t *testing.T) {
	mounts := []*mountinfo.Info{
		{Major: 8, Minor: 1, Root: "/", Mountpoint: "/"},
		{Major: 8, Minor: 2, Root: "/", Mountpoint: "/data"},
		{Minor: 50, Root: "/", Mountpoint: "/mnt/nas"},
		{Major: 8, Minor: 1, Root: "/var", Mountpoint: "/mnt/var"},
		{Major: 8, Minor: 1, Root: "/etc", Mountpoint: "/mnt/nas/a/etc"},
		{Major: 8, Minor: 2, Root: "/master/log", Mountpoint: "/mnt/log"},
	}
	s := Set{Paths: []string{"/var/lib/mezzo", "/data/master"}}
	for path, want := range map[string]string{
		"/": "/var/lib/mezzo", "/var/lib/mezzo/agent/x.tar": "/var/lib/mezzo", "/data": "/data/master", "/usr": "/usr",
		"/mnt/var": "/var/lib/mezzo", "/mnt/log": "/data/master", "/mnt/nas/a": "/etc",
		"/data/master2": "", "/mnt/nas/b": "", "/mnt/nas/var/lib/mezzo": "", "/mnt/var/www": "", "/usr/share/x.tar": "",
	} {
		if got := s.exposedBy(path, mounts); got != want {
			t.Errorf("%s exposes %q, want %q", path, got, want)
		}
	}
}
