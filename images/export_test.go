package images

// Inflated returns the uncompressed bytes of all the layers that s has read.
func (s *Store) Inflated() int64 { return s.inflated.Load() }

// SetSyncfs replaces the call that syncs the disk.
func (s *Store) SetSyncfs(f func(fd int) error) { s.syncfs = f }

// SetMaxMemory replaces the bound on the memory of one tenant's layers.
func (s *Store) SetMaxMemory(bytes int64) { s.guard.maxMemory = bytes }

// UnderWay returns the number of claims, and of tenants that are charged for unfinished layers.
func (s *Store) UnderWay() int {
	s.claims.mu.Lock()
	defer s.claims.mu.Unlock()
	s.guard.shares.mu.Lock()
	defer s.guard.shares.mu.Unlock()
	return len(s.claims.layers) + len(s.guard.shares.underWay)
}
