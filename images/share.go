package images

// Tenants share the disk of the images. Each blob and each layer is charged to the tenant that brought it to this machine,
// for as long as it stays. containerd's labels record that, so the accounts survive a restart.
//
// The rule is that of package ledger, applied to what a tenant has and what is free: a tenant gets three quarters of their
// sum. If 100 GB are free, one tenant can take 75 GB, and the next one 18 GB. Callers without a principal have no limit.

import (
	"context"
	"fmt"
	"math"
	"sync"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"

	"mezzo/api/errs"
	"mezzo/api/ledger"
	"mezzo/api/readable"
	"mezzo/api/teams"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs/tarball"
)

// labelPayer is the label of a blob or a snapshot with the key of its payer.
const labelPayer = "mezzo/payer"

// diskShares decides whether a tenant may store more. It is safe for concurrent use.
type diskShares struct {
	dirs      []string // see Deps
	blobs     content.Store
	snapshots snapshots.Snapshotter

	mu      sync.Mutex
	pending map[string]tarball.Cost // what the downloads and unpackings under way will take, by the payer's key; has no zeros
}

// labelSnapshots is the option that charges the layers of an image to p.
func (p *payer) labelSnapshots(_ context.Context, c *containerd.UnpackConfig) error {
	if p.key != "" {
		c.SnapshotOpts = append(c.SnapshotOpts, snapshots.WithLabels(map[string]string{labelPayer: p.key}))
	}
	return nil
}

// labelBlob is the option that charges a blob to p.
func (p *payer) labelBlob(info *content.Info) error {
	if p.key == "" {
		return nil
	}
	if info.Labels == nil {
		info.Labels = map[string]string{}
	}
	info.Labels[labelPayer] = p.key
	return nil
}

// reserve sets space aside for p until the caller calls release, which is idempotent.
//
// Errors: errs.Exhausted if p would exceed its share.
func (d *diskShares) reserve(ctx context.Context, p *payer, need tarball.Cost) (release func(), err error) {
	if p.key == "" {
		return func() {}, nil
	}
	release = sync.OnceFunc(func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.pending[p.key] = d.pending[p.key].Minus(need); d.pending[p.key] == (tarball.Cost{}) {
			delete(d.pending, p.key)
		}
	})
	used, _ := d.measure()
	if d.admit(p.key, used, need) { // p has at most all that is used, which saves adding it up
		return release, nil
	}
	held, err := d.stored(ctx, p)
	if err != nil {
		return nil, err
	}
	if !d.admit(p.key, held, need) {
		return nil, fmt.Errorf("the images of %.300s take %s in %d files on this agent, and need %s in %d more, but a tenant must leave "+
			"a quarter of its room to others: end tasks with large images, or use another agent: %w", teams.Describe(p.principal),
			readable.Bytes(float64(held.Bytes)), held.Files, readable.Bytes(float64(need.Bytes)), need.Files, errs.Exhausted)
	}
	return release, nil
}

// admit adds need to what is pending for a payer that has stored held, and reports whether that fits into its share. If not, it
// changes nothing: a manifest can declare any size, and other tenants must not lack that space even for a moment.
func (d *diskShares) admit(key string, held, need tarball.Cost) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, free := d.measure()
	for _, other := range d.pending {
		free = free.Minus(other)
	}
	if !need.FitsShare(held.Plus(d.pending[key]), free) {
		return false
	}
	if need != (tarball.Cost{}) {
		d.pending[key] = d.pending[key].Plus(need)
	}
	return true
}

// measure returns what is used on all disks of the images together, and the least that is free on one.
func (d *diskShares) measure() (used, free tarball.Cost) {
	free = tarball.Cost{Bytes: ledger.Unlimited, Files: ledger.Unlimited}
	var previous diskspace.Space
	for _, dir := range d.dirs {
		space, err := diskspace.Of(dir)
		if err != nil || space == previous { // the latter: it is the same disk
			continue
		}
		previous = space
		used.Bytes += int64(space.Bytes - space.FreeBytes)
		free.Bytes = min(free.Bytes, int64(min(space.FreeBytes, math.MaxInt64)))
		if space.Inodes > 0 {
			used.Files += int64(space.Inodes - space.FreeInodes)
			free.Files = min(free.Files, int64(min(space.FreeInodes, math.MaxInt64)))
		}
	}
	return used, free
}

// stored adds up the blobs and layers that are charged to p.
func (d *diskShares) stored(ctx context.Context, p *payer) (sum tarball.Cost, err error) {
	filter := fmt.Sprintf("labels.%q==%q", labelPayer, p.key)
	err = d.blobs.Walk(ctx, func(blob content.Info) error {
		sum = sum.Plus(tarball.Cost{Bytes: blob.Size, Files: 1})
		return nil
	}, filter)
	if err != nil {
		return sum, err
	}
	err = d.snapshots.Walk(ctx, func(ctx context.Context, layer snapshots.Info) error {
		if layer.Kind != snapshots.KindCommitted { // it is still pending
			return nil
		}
		size, known := p.layerSizes.Load(layer.Name)
		if !known {
			use, err := d.snapshots.Usage(ctx, layer.Name)
			if err != nil && !errdefs.IsNotFound(err) {
				return err
			}
			size = tarball.Cost{Bytes: use.Size, Files: use.Inodes}
			p.layerSizes.Store(layer.Name, size)
		}
		sum = sum.Plus(size.(tarball.Cost))
		return nil
	}, filter)
	return sum, err
}
