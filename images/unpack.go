package images

// The Store unpacks layers itself, in one pass while they arrive (docs/design/containers.md#pulling-images):
//
//  1. plan finds the layers that have a snapshot. They are always the lowest ones.
//  2. The others are written in parallel, each to a directory of one active snapshot, the staging area.
//  3. commit syncs the disk, and moves each verified directory into a snapshot of its own, from the bottom up.

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
	"mezzo/internal/tenantfs"
	"mezzo/internal/tenantfs/tarball"
)

// maxConcurrentLayers limits how many layers of one image are read in parallel.
const maxConcurrentLayers = 3

// layerSource delivers the layers of an image.
type layerSource interface {
	// name identifies the registry. Fetches wait for each other's layers only if they have the same one.
	name() string
	// owes reports whether the source must deliver a layer although its snapshot exists.
	owes(l *layer) bool
	// expect announces the bytes of all the blobs that will be opened.
	expect(bytes int64)
	// open returns a blob. Its reader returns io.EOF only if the bytes match the digest.
	open(ctx context.Context, blob ocispec.Descriptor) (io.ReadCloser, error)
	// label returns the label for the snapshots of the layers that the source has delivered, or "".
	label() string
}

// layer is one layer of an image that is being unpacked.
type layer struct {
	blob         ocispec.Descriptor
	diffID       digest.Digest
	name, parent string            // of its snapshot, and of the one below; parent is "" for the lowest layer
	labels       map[string]string // of its snapshot, if that existed
	verified     chan struct{}     // closed when the source has delivered the layer, or need not

	// These fields are set only if the layer has no snapshot yet.
	dir     *os.File      // in the staging area, until the layer is committed
	use     *layerUse     // what the directory takes
	wanted  chan<- *layer // asks the layer's unpacking to commit it without waiting for those above
	settled chan struct{} // closed when the layer has been committed or given up
}

// unpacking is the state of one Store.unpack. Only the goroutine of that call changes it.
type unpacking struct {
	store     *Store
	snapshots snapshots.Snapshotter
	from      layerSource
	budget    *imageBudget
	wanted    chan *layer

	layers    []*layer
	found     int // layers[:found] had snapshots before
	committed int // layers[:committed] have snapshots; at least found

	stagingKey string   // of the active snapshot; "" if there is none
	staging    *os.File // its directory, opened before any write so that syncfs reports each failure
	foundDirs  []string // of layers[:found], the top one first
}

// unpack gives each layer of an image a durable snapshot, and makes the image's configuration keep them. ctx must have a lease.
//
// Errors: errs.Invalid if a layer is damaged, too costly or not the one that is listed; errs.Exhausted; those of from.
func (s *Store) unpack(ctx context.Context, c contents, from layerSource) error {
	ctx, fail := context.WithCancelCause(ctx)
	u := &unpacking{
		store: s, snapshots: s.client.SnapshotService(s.cfg.Snapshotter), from: from, layers: c.layers(),
		budget: s.guard.newImageBudget(ctx, fail), wanted: make(chan *layer),
	}
	var readers sync.WaitGroup
	defer func() {
		fail(nil)
		readers.Wait()
		u.close(context.WithoutCancel(ctx))
	}()
	if err := u.plan(ctx); err != nil {
		return err
	}
	if err := u.stage(ctx); err != nil {
		return err
	}
	queue := u.queue()
	for range maxConcurrentLayers {
		readers.Go(func() {
			for i := range queue { // in order, so that the layers for which one may wait have begun
				if err := u.read(ctx, i); err != nil {
					fail(err)
					return
				}
				close(u.layers[i].verified)
			}
		})
	}
	if err := u.commitAll(ctx); err != nil {
		return causeOr(ctx, err)
	}
	return s.labelBlob(ctx, c.config.Digest, map[string]string{
		"containerd.io/gc.ref.snapshot." + s.cfg.Snapshotter: u.layers[len(u.layers)-1].name,
	})
}

// causeOr returns why ctx has ended, or else err.
func causeOr(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// plan finds the layers that have a snapshot, and claims the others. If another fetch of the tenant has claimed some, plan
// waits for those first.
func (u *unpacking) plan(ctx context.Context) error {
	for {
		for u.found < len(u.layers) {
			err := u.find(ctx, u.layers[u.found])
			if errdefs.IsNotFound(err) {
				break
			}
			if err != nil {
				return err
			}
			u.found++
		}
		u.committed = u.found
		other := u.store.claims.claim(u.claimant(), u.layers[u.found:], u.wanted)
		if other == nil {
			return nil
		}
		select {
		case other.wanted <- other:
		case <-other.settled:
		case <-ctx.Done():
		}
		if err := await(ctx, other.settled); err != nil {
			return err
		}
	}
}

func (u *unpacking) claimant() string { return u.budget.payer.key + " " + u.from.name() }

func await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// find looks up the snapshot of a layer, and adds it to the lease.
//
// The name of the lowest snapshot is its diff ID, and that of any other is the hash of its parent's name and its diff ID (OCI
// image specification, "Layer ChainID"). So an image could list the name of another tenant's stack of layers as its first diff
// ID. The parent reveals that.
func (u *unpacking) find(ctx context.Context, l *layer) error {
	info, err := u.snapshots.Stat(ctx, l.name)
	if err == nil && (info.Parent != l.parent || info.Kind != snapshots.KindCommitted) {
		return l.mismatch()
	}
	l.labels = info.Labels
	return err
}

func (l *layer) mismatch() error {
	return fmt.Errorf("layer %s is not the one that the image's configuration lists: %w", l.blob.Digest, errs.Invalid)
}

// prepare creates an active snapshot, and returns its key, its directory, and those of the layers below it.
func (u *unpacking) prepare(ctx context.Context, parent string) (key, dir string, lower []string, err error) {
	key = "extract-" + rand.Text()
	mounts, err := u.snapshots.Prepare(ctx, key, parent)
	if err != nil {
		return "", "", nil, err
	}
	dir, lower = overlayDirs(mounts)
	if _, err := os.Stat(dir); err != nil {
		return "", "", nil, fmt.Errorf("the agent can't reach containerd's layers (%s); use the snapshotter overlayfs, "+
			"and let the agent see its directory under the same path: %w", errs.Text(err), errs.Unsupported)
	}
	return key, dir, lower, nil
}

// overlayDirs returns the directories in the mounts of an active snapshot of overlayfs.
func overlayDirs(mounts []mount.Mount) (upper string, lower []string) {
	for _, m := range mounts {
		if m.Type == "bind" { // it has no parent
			return m.Source, nil
		}
		for _, option := range m.Options {
			switch name, value, _ := strings.Cut(option, "="); name {
			case "upperdir":
				upper = value
			case "lowerdir":
				lower = strings.Split(value, ":")
			}
		}
	}
	return upper, lower
}

// stage creates the staging area, with a directory for each layer that has no snapshot.
func (u *unpacking) stage(ctx context.Context) error {
	if u.found == len(u.layers) {
		return nil
	}
	key, area, lower, err := u.prepare(ctx, u.layers[u.found].parent)
	if err != nil {
		return err
	}
	u.stagingKey, u.foundDirs = key, lower
	u.staging, err = os.Open(area)
	if err != nil {
		return err
	}
	for i, l := range u.layers[u.found:] {
		dir := filepath.Join(area, strconv.Itoa(i))
		if err := errors.Join(os.Mkdir(dir, 0o755), os.Chmod(dir, 0o755)); err != nil { // whatever the umask is
			return err
		}
		l.use = u.budget.newLayerUse(true)
		l.dir, err = os.Open(dir)
		if err != nil {
			return err
		}
	}
	return nil
}

// queue returns the indexes of the layers that the source must deliver, and marks the others as verified.
func (u *unpacking) queue() <-chan int {
	queue := make(chan int, len(u.layers))
	defer close(queue)
	bytes := int64(0)
	for i, l := range u.layers {
		if i < u.found && !u.from.owes(l) {
			close(l.verified)
			continue
		}
		bytes += l.blob.Size
		queue <- i
	}
	u.from.expect(bytes)
	return queue
}

// read gets a layer from the source and verifies it. It writes the layer to its directory, if it has one.
func (u *unpacking) read(ctx context.Context, i int) error {
	l := u.layers[i]
	if err := u.store.guard.checkBlobSize(l.blob.Size); err != nil {
		return err
	}
	blob, err := u.from.open(ctx, l.blob)
	if err != nil {
		return err
	}
	defer blob.Close()
	err = u.inflate(ctx, i, blob)
	if ctx.Err() == nil && (err == nil || errors.Is(err, errs.Invalid)) {
		if _, err := io.Copy(io.Discard, blob); err != nil { // the digest shows whether any damage came from the transfer
			return err
		}
	}
	if err != nil || l.dir != nil || !mayLabel(l.labels, u.from.label()) {
		return err
	}
	return u.markDelivered(ctx, l)
}

// inflate is the only pass over the content of a layer.
func (u *unpacking) inflate(ctx context.Context, i int, blob io.Reader) error {
	l, digester, turn := u.layers[i], digest.Canonical.Digester(), &turn{budget: u.budget}
	defer turn.leave()
	target := tarball.Layer{Uncompressed: io.MultiWriter(digester.Hash(), &u.store.inflated)}
	use := l.use
	if l.dir == nil {
		use = u.budget.newLayerUse(false)
	} else {
		target.Dir, target.Lower = l.dir.Name(), u.dirsBelow(i)
	}
	defer use.finish()
	target.Admit = use.admit
	target.AwaitLower = func() error {
		return turn.yield(func() error { return awaitVerified(ctx, u.layers[:i]) })
	}
	limits := u.store.guard.limits
	limits.Time = 0 // the turns measure it
	err := tarball.UnpackLayer(turn.reader(blob), tarball.NewBudget(ctx, limits), target)
	turn.leave()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, errs.Exhausted):
		u.budget.fail(u.store.guard.tooCostly(fmt.Sprintf("layer %s: %s", l.blob.Digest, errs.Text(err))))
		return context.Cause(ctx)
	case err == nil && digester.Digest() != l.diffID:
		return l.mismatch()
	}
	return err
}

// dirsBelow returns the directories of layers[:i], the top one first. The paths stay valid when commit moves a directory.
func (u *unpacking) dirsBelow(i int) (dirs []string) {
	for _, l := range slices.Backward(u.layers[u.found:i]) {
		dirs = append(dirs, fmt.Sprint("/proc/self/fd/", l.dir.Fd()))
	}
	return append(dirs, u.foundDirs...)
}

func awaitVerified(ctx context.Context, layers []*layer) error {
	for _, l := range layers {
		if err := await(ctx, l.verified); err != nil {
			return err
		}
	}
	return nil
}

// commitAll waits until all layers are verified, and commits them. Meanwhile it commits those that another fetch wants.
func (u *unpacking) commitAll(ctx context.Context) error {
	for verified := 0; verified < len(u.layers); {
		select {
		case <-u.layers[verified].verified:
			verified++
		case l := <-u.wanted:
			if err := u.commit(ctx, slices.Index(u.layers, l)+1); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return u.commit(ctx, len(u.layers))
}

// commit waits until layers[:n] are verified, and gives them snapshots. containerd syncs its record of a snapshot, but not
// the files. Without the sync, an image could seem complete after a loss of power, and have empty files.
func (u *unpacking) commit(ctx context.Context, n int) error {
	if err := awaitVerified(ctx, u.layers[:n]); err != nil || n <= u.committed {
		return err
	}
	if err := u.store.syncfs(int(u.staging.Fd())); err != nil {
		return os.NewSyscallError("syncfs", err)
	}
	for _, l := range u.layers[u.committed:n] {
		if err := u.commitLayer(ctx, l); err != nil {
			return err
		}
		u.committed++
		u.settle(l)
	}
	return nil
}

func (u *unpacking) commitLayer(ctx context.Context, l *layer) error {
	key, dir, _, err := u.prepare(ctx, l.parent)
	if err != nil {
		return err
	}
	if err := unix.Rename(l.dir.Name(), dir); err != nil { // unlike os.Rename, it replaces an empty directory
		return os.NewSyscallError("rename", err)
	}
	own := filepath.Dir(dir) // containerd has just created it
	if err := errors.Join(atomicfile.SyncDir(own), atomicfile.SyncDir(filepath.Dir(own))); err != nil {
		return err
	}
	labels := u.budget.payer.labels()
	if label := u.from.label(); label != "" {
		labels[label] = "true"
	}
	err = u.snapshots.Commit(ctx, l.name, key, snapshots.WithLabels(labels))
	if !errdefs.IsAlreadyExists(err) {
		return err
	}
	// Another fetch was faster.
	if err := errors.Join(u.snapshots.Remove(ctx, key), u.find(ctx, l)); err != nil || !mayLabel(l.labels, u.from.label()) {
		return err
	}
	return u.markDelivered(ctx, l)
}

// markDelivered gives an existing snapshot the label of the source.
func (u *unpacking) markDelivered(ctx context.Context, l *layer) error {
	label := u.from.label()
	_, err := u.snapshots.Update(ctx, snapshots.Info{Name: l.name, Labels: map[string]string{label: "true"}}, "labels."+label)
	return err
}

// settle ends the claim on a layer, and its charge for the staging area.
func (u *unpacking) settle(l *layer) {
	if l.use != nil {
		l.use.close()
	}
	u.store.claims.release(u.claimant(), l)
}

// close removes the staging area. No layer is being read any more.
func (u *unpacking) close(ctx context.Context) {
	var err error
	if u.staging != nil { // at once, because its tenant is no longer charged for it
		err = errors.Join(tenantfs.Empty(ctx, u.staging.Name()), u.staging.Close())
	}
	for i, l := range u.layers {
		if l.dir != nil {
			err = errors.Join(err, l.dir.Close())
		}
		if i >= u.committed {
			u.settle(l)
		}
	}
	if u.stagingKey != "" {
		ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
		defer cancel()
		err = errors.Join(err, u.snapshots.Remove(ctx, u.stagingKey))
	}
	if err != nil {
		u.store.log.Warn("can't remove what a fetch has unpacked; it stays until the fetch's lease ends", "err", err)
	}
}

// claims has the layers that are being unpacked, so that a tenant's images with the same base fetch it once. The zero value
// is ready to use.
type claims struct {
	mu     sync.Mutex
	layers map[[2]string]*layer // by claimant and snapshot
}

// claim takes all the layers, or returns the highest one that the claimant has taken for another image.
func (c *claims) claim(claimant string, layers []*layer, wanted chan<- *layer) (other *layer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range slices.Backward(layers) {
		if other := c.layers[[2]string{claimant, l.name}]; other != nil {
			return other
		}
	}
	if c.layers == nil {
		c.layers = map[[2]string]*layer{}
	}
	for _, l := range layers {
		l.wanted, l.settled = wanted, make(chan struct{})
		c.layers[[2]string{claimant, l.name}] = l
	}
	return nil
}

// release ends the claim on a layer, if it has one.
func (c *claims) release(claimant string, l *layer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if key := [2]string{claimant, l.name}; c.layers[key] == l {
		delete(c.layers, key)
		close(l.settled)
	}
}
