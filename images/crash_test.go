package images_test

import (
	"os"
	"path/filepath"
	"testing"

	"mezzo/images"
	"mezzo/images/imagetest"
)

// TestUnfinishedSnapshot pulls after containerd died between creating a snapshot's directory and recording it.
func TestUnfinishedSnapshot(t *testing.T) {
	s := newSmallStore(t)
	s.restart(images.Config{})
	for _, dir := range s.daemon.Dirs() {
		s.must(os.MkdirAll(filepath.Join(dir, "snapshots/1/fs"), 0o700))
	}
	s.start("a", 0)
}

// TestLostBlobs checks that an image can be used after a loss of power took its files, but not their records.
func TestLostBlobs(t *testing.T) {
	s := newSmallStore(t)
	archive := filepath.Join(t.TempDir(), "image.tar")
	s.must(imagetest.WriteBusybox(archive, imagetest.Options{}))
	for _, ref := range []string{s.registry.Push(t, "test/a:1", buildImage(t, imagetest.Options{})), "file://" + archive} {
		for range 2 {
			s.restart(images.Config{})
			_, err := s.Ensure(t.Context(), ref, images.IfAbsent, nobody, nil)
			s.must(err)
			for _, dir := range s.daemon.Dirs() {
				s.must(os.RemoveAll(filepath.Join(dir, "blobs/sha256")))
			}
		}
	}
}
