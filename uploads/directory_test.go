package uploads

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"mezzo/client/push"
	"mezzo/images"
	"mezzo/images/bundles"
	"mezzo/internal/bundle"
)

// countedMasters counts an agent's downloads.
type countedMasters struct {
	*images.Masters
	downloads int
}

func (m *countedMasters) ReadBundle(ctx context.Context, owner string, d digest.Digest, read func(io.Reader) error) error {
	m.downloads++
	return m.Masters.ReadBundle(ctx, owner, d, read)
}

// TestDirectory follows a directory and an edit from the client, through the masters, into the cache of an agent.
func TestDirectory(t *testing.T) {
	const files, fileBytes = 6, 200_000 // each file is a layer
	c, project := startCluster(t), t.TempDir()
	write := func(i int, letter string) {
		check(t, os.WriteFile(filepath.Join(project, fmt.Sprint(i)), []byte(strings.Repeat(letter, fileBytes)), 0o644))
	}
	for i := range files {
		write(i, "a")
	}
	var sent int64
	c.client.Report = func(p push.Progress) { sent = p.SentBytes }
	masters := &countedMasters{Masters: images.NewMasters(func(context.Context) ([]string, error) { return c.addresses(c.masters[0]), nil }, nil)}
	cache := bundles.New(t.TempDir(), masters, nil)
	run := func(container string) []string {
		masters.downloads = 0
		d := must(c.client.Directory(t.Context(), must(bundle.ScanProject(project, bundle.ProjectOptions{}))))
		return must(cache.PinDirectory(t.Context(), container, owner, d, uint32(os.Geteuid()), uint32(os.Getegid()))).Layers
	}
	letters := func(layers []string) (all string) {
		for _, layer := range layers {
			for _, file := range must(os.ReadDir(layer)) {
				all += string(must(os.ReadFile(filepath.Join(layer, file.Name())))[0])
			}
		}
		return all
	}

	first := run("first")
	write(2, "b")
	edited := run("edited")
	if sent > 2*fileBytes || masters.downloads != 2 || letters(first) != "aaaaaa" || letters(edited) != "aabaaa" {
		t.Errorf("the edit has sent %d bytes, and made %d downloads; the tasks see %s and %s",
			sent, masters.downloads, letters(first), letters(edited))
	}
	if run("edited"); sent != 0 || masters.downloads != 0 {
		t.Errorf("the same files have sent %d bytes, and made %d downloads", sent, masters.downloads)
	}
	if list := must(c.client.List(t.Context())); len(list.Uploads) > 0 {
		t.Errorf("the list of images has %v", list.Uploads)
	}

	// The eviction takes the layer that only the ended task has used.
	check(t, cache.Release("first"))
	check(t, cache.Trim(t.Context(), func() bool { return false }))
	if _, err := os.Stat(first[2]); err == nil || letters(edited) != "aabaaa" {
		t.Errorf("the unused layer: %v; the running task sees %s", err, letters(edited))
	}

	// An agent of the previous release takes only a tar archive.
	c.upgrading.Store(true)
	d := must(c.client.Directory(t.Context(), must(bundle.ScanProject(project, bundle.ProjectOptions{}))))
	if got := letters([]string{must(cache.Pin(t.Context(), "old", owner, d))}); got != "aabaaa" {
		t.Errorf("during an upgrade, a task sees %s", got)
	}
}
