package snapshots

import (
	"mezzo/api/volumes"
)

// The records name a store by its key, which is its agent's address. The store itself is the disk. So a
// repository gets another key when its disk appears at another address, or when another disk takes its address. In the second case
// it gets a negative port, at which no agent answers.

// answering returns the agent of a store if it answers, or nil.
func (s *clusterView) answering(store volumes.Store) *Agent {
	a := s.byDisk[store.Disk]
	if a == nil {
		a = s.byStore[keyOf(store)]
	}
	if a != nil && a.Answers && a.Is(store.Place()) {
		return a
	}
	return nil
}

// followDisks gives each repository of a catalog the place of the agent that has its disk now.
func (s *syncPass) followDisks(cat *catalog) {
	for _, r := range cat.Repositories {
		if a := s.byStore[keyOf(r.Store)]; a != nil && !a.Is(r.Store.Place()) {
			cat.setAside(r)
		}
	}
	for _, r := range cat.Repositories {
		a := s.answering(r.Store)
		if a == nil || a.Unlisted || a.Store() == r.Store {
			continue
		}
		if other := cat.repository(keyOf(a.Store())); other != nil && other != r { // The record of the other repository names no disk.
			cat.setAside(other)
		}
		r.Listed = r.Listed && a.Agent == r.Store.Agent // The record may have lacked the disk, which may be new.
		store := a.Store()
		if store.Disk == "" { // The agent can't read the ID of its disk at the moment.
			store.Disk = r.Store.Disk
		}
		cat.setStore(r, store)
	}
}

// setAside frees the key of a repository whose disk is no longer at its address.
func (cat *catalog) setAside(r *repository) {
	store := r.Store
	for store.Port = -1; cat.repository(keyOf(store)) != nil; {
		store.Port--
	}
	cat.setStore(r, store)
}

// setStore changes the store of a repository. No other repository may have its key.
func (cat *catalog) setStore(r *repository, store volumes.Store) {
	if r.Store == store {
		return
	}
	if keyOf(store) != keyOf(r.Store) {
		if cat.step != nil {
			cat.controller.cancel(cat.step)
		}
		for _, e := range cat.in(r) {
			e.Store = keyOf(store)
			cat.saveEntry(e)
		}
	}
	r.Store = store
	cat.save()
}

// sameMachine reports whether a store would be lost with a volume, which may be nil. That is so for the volume's disk, and for
// another agent on its host. It is not so for a new machine that has taken over the address.
func sameMachine(s volumes.Store, v *volume) bool {
	if v == nil || s.S3 != "" {
		return false
	}
	return v.Home.Is(s.Place()) || s.Host == v.Home.Host && s.Port != v.Home.Port && s.Port >= 0
}
