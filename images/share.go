package images

// Tenants share the disk of the images. Each blob and each layer is charged to the tenant that brought it to this machine,
// for as long as it stays. containerd's labels record that, so the accounts survive a restart. A Disk decides
// how much a tenant may store.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/errdefs"

	"mezzo/api/errs"
	"mezzo/api/readable"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
	"mezzo/internal/tenantfs/tarball"
)

// labelPayer is the label of a blob or a snapshot with the key of its payer.
const labelPayer = "mezzo/payer"

// Disk owns the space that images share with the rest of an agent. The agent's disk.Manager implements it.
type Disk interface {
	// AdmitImage keeps space for a principal until the caller calls release, which is idempotent. Errors: errs.Exhausted.
	AdmitImage(ctx context.Context, principal string, need tenantfs.Use) (release func(), err error)
	// Unreserved measures the disk of a directory, and counts what tasks have reserved as used.
	Unreserved(dir string) (diskspace.Space, error)
}

// SetDisk makes the Store ask d before it writes. Until then, only a full disk stops it.
func (s *Store) SetDisk(d Disk) { s.guard.shares.disk.Store(&d) }

// diskShares keeps the accounts of the tenants. It is safe for concurrent use.
type diskShares struct {
	disk      atomic.Pointer[Disk] // nil before SetDisk
	blobs     content.Store
	snapshots snapshots.Snapshotter

	layerSizes sync.Map // by a payer's key: the sizes that DiskUse last found, as a map by snapshot that never changes

	mu       sync.Mutex
	underWay map[string]underWay // by a payer's key; has no zero values
}

// underWay is what the layers take that are being unpacked for a tenant.
type underWay struct {
	disk   tarball.Cost // written, but not committed
	memory int64        // in bytes
}

// addUnderWay changes what is under way for p, and returns the sum.
func (d *diskShares) addUnderWay(p *payer, change underWay) underWay {
	d.mu.Lock()
	defer d.mu.Unlock()
	sum := d.underWay[p.key]
	sum = underWay{disk: sum.disk.Plus(change.disk), memory: sum.memory + change.memory}
	d.underWay[p.key] = sum
	if sum == (underWay{}) {
		delete(d.underWay, p.key)
	}
	return sum
}

// labels returns the labels that charge a snapshot to p, in a new map.
func (p *payer) labels() map[string]string {
	if p.key == "" {
		return map[string]string{}
	}
	return map[string]string{labelPayer: p.key}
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

// reserve keeps space for p until the caller calls release, which is idempotent.
//
// Errors: errs.Exhausted.
func (d *diskShares) reserve(ctx context.Context, p *payer, need tarball.Cost) (release func(), err error) {
	disk := d.disk.Load()
	if disk == nil {
		return func() {}, nil
	}
	release, err = (*disk).AdmitImage(ctx, p.principal, tenantfs.Use(need))
	if errors.Is(err, errs.Exhausted) {
		return nil, fmt.Errorf("the image needs another %s in %d files, but %s: free some disk space, or use another agent: %w",
			readable.Bytes(float64(need.Bytes)), need.Files, errs.Text(err), errs.Exhausted)
	}
	return release, err
}

// unreserved is Disk.Unreserved.
func (d *diskShares) unreserved(dir string) (diskspace.Space, error) {
	if disk := d.disk.Load(); disk != nil {
		return (*disk).Unreserved(dir)
	}
	return diskspace.Of(dir)
}

// keyOf returns what stands for a principal in containerd.
func keyOf(principal string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(principal))) }

// DiskUse adds up the blobs and layers that are charged to a principal.
func (s *Store) DiskUse(ctx context.Context, principal string) (sum tenantfs.Use, err error) {
	ctx = namespaces.WithNamespace(ctx, s.cfg.Namespace)
	d, key := s.guard.shares, keyOf(principal)
	sum = tenantfs.Use(d.addUnderWay(&payer{key: key}, underWay{}).disk)
	filter := fmt.Sprintf("labels.%q==%q", labelPayer, key)
	err = d.blobs.Walk(ctx, func(blob content.Info) error {
		sum = sum.Plus(tenantfs.Use{Bytes: blob.Size, Files: 1})
		return nil
	}, filter)
	if err != nil {
		return sum, err
	}
	cached, _ := d.layerSizes.Load(key)
	before, _ := cached.(map[string]tenantfs.Use) // nil at first
	sizes := make(map[string]tenantfs.Use)
	err = d.snapshots.Walk(ctx, func(ctx context.Context, layer snapshots.Info) error {
		if layer.Kind != snapshots.KindCommitted { // an unfinished layer has no final size
			return nil
		}
		size, known := before[layer.Name]
		if !known {
			use, err := d.snapshots.Usage(ctx, layer.Name)
			if err != nil && !errdefs.IsNotFound(err) {
				return err
			}
			size = tenantfs.Use{Bytes: use.Size, Files: use.Inodes}
		}
		sizes[layer.Name] = size
		sum = sum.Plus(size)
		return nil
	}, filter)
	d.layerSizes.Store(key, sizes)
	return sum, err
}
