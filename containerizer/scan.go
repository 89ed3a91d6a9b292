package containerizer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/moby/sys/user"

	"mezzo/api/errs"
	"mezzo/containerizer/hostids"
	"mezzo/containerizer/imagescan"
	"mezzo/internal/lanes"
)

// imageScan is what a launch must know about the files of an image. Ownership: shared, read only.
type imageScan struct {
	imagescan.Findings         // HighIDs also has those of /etc/passwd and /etc/group, and is not sorted
	superuser          account // root, with the home and the groups that the image gives it
	plainEtc           bool    // /etc is a directory of root with the mode 755
}

// The capacity of a scanCache. When it is full, all entries are dropped.
const (
	maxScans   = 256
	maxScanIDs = 1 << 20 // the HighIDs of all entries
)

// scanCache caches the scan of each image, because making one visits all of the image's files.
type scanCache struct {
	turns *lanes.Lanes // lets one launch at a time scan an image, by chain ID

	mu        sync.Mutex
	byChainID map[string]imageScan
	highIDs   int // of all entries
}

func newScanCache() *scanCache {
	return &scanCache{turns: lanes.New(1), byChainID: make(map[string]imageScan)}
}

// get returns the scan of the image with this chain ID. root is an unchanged snapshot of the image.
func (c *scanCache) get(ctx context.Context, chainID string, root rootfs) (imageScan, error) {
	image, hasImage := root.(snapshot)
	if !hasImage {
		return imageScan{superuser: superuser}, nil
	}
	release, err := c.turns.Enter(ctx, chainID)
	if err != nil {
		return imageScan{}, err
	}
	defer release()
	c.mu.Lock()
	s, known := c.byChainID[chainID]
	c.mu.Unlock()
	if known {
		return s, nil
	}
	if s, err = image.scan(ctx); err != nil {
		return imageScan{}, fmt.Errorf("examine the image's files: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.byChainID) >= maxScans || c.highIDs >= maxScanIDs {
		clear(c.byChainID)
		c.highIDs = 0
	}
	c.highIDs += len(s.HighIDs)
	c.byChainID[chainID] = s
	return s, nil
}

// scan examines the image. It ignores missing or malformed account files, because root can run without them.
func (s snapshot) scan(ctx context.Context) (imageScan, error) {
	found := imageScan{superuser: superuser}
	err := s.examine(func(dir string) (err error) {
		if found.Findings, err = imagescan.Scan(ctx, dir); err != nil {
			return err
		}
		found.plainEtc = isPlainDir(dir + "etc")
		passwd, group, err := readAccounts(dir)
		if errors.Is(err, errs.Invalid) { // the runtime reads them too, and would wait forever on a FIFO
			return err
		}
		if root, err := findAccount("0", passwd, group); err == nil {
			found.superuser = root
		}
		found.HighIDs = append(found.HighIDs, highAccountIDs(passwd, group)...)
		return nil
	})
	return found, err
}

// highAccountIDs returns the IDs from hostids.Size up in the contents of /etc/passwd and /etc/group.
// An entry point may switch to such a user although it owns no file.
func highAccountIDs(passwd, group []byte) (high []uint32) {
	add := func(id int) {
		if id >= hostids.Size && id < math.MaxUint32 {
			high = append(high, uint32(id))
		}
	}
	users, _ := user.ParsePasswd(bytes.NewReader(passwd))
	for _, u := range users {
		add(u.Uid)
		add(u.Gid)
	}
	groups, _ := user.ParseGroup(bytes.NewReader(group))
	for _, g := range groups {
		add(g.Gid)
	}
	return high
}
