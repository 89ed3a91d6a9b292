package state

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/syndtr/goleveldb/leveldb"
	"github.com/syndtr/goleveldb/leveldb/opt"
)

// levelDB is a Store in a local LevelDB database, which only one process can open at a time.
type levelDB struct {
	mu sync.Mutex // makes the version check and the write atomic
	db *leveldb.DB
}

// OpenLevelDB returns a Store in a directory, which it creates if it is missing.
func OpenLevelDB(dir string) (Store, error) {
	db, err := leveldb.OpenFile(dir, nil)
	if err != nil {
		return nil, fmt.Errorf("open state in %s: %w", dir, err)
	}
	return &levelDB{db: db}, nil
}

func (l *levelDB) Close() error { return l.db.Close() }

// read returns a variable's entry. The UUID is empty if the variable does not exist.
func (l *levelDB) read(name string) (entry, error) {
	b, err := l.db.Get([]byte(name), nil)
	if errors.Is(err, leveldb.ErrNotFound) {
		return entry{name: name}, nil
	}
	if err != nil {
		return entry{}, fmt.Errorf("read variable %s: %w", name, err)
	}
	return unmarshal(b)
}

func (l *levelDB) Fetch(_ context.Context, name string) (*Variable, error) {
	e, err := l.read(name)
	if err != nil {
		return nil, err
	}
	return e.variable(), nil
}

var syncWrite = &opt.WriteOptions{Sync: true}

func (l *levelDB) Store(_ context.Context, v *Variable) (*Variable, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	current, err := l.read(v.Name)
	if err != nil || !current.hasVersionOf(v) {
		return nil, err // nil, nil reports that the variable has changed since v was fetched
	}
	next := newEntry(v)
	if err := l.db.Put([]byte(v.Name), next.marshal(), syncWrite); err != nil {
		return nil, fmt.Errorf("store variable %s: %w", v.Name, err)
	}
	return next.variable(), nil
}

func (l *levelDB) Expunge(_ context.Context, v *Variable) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	current, err := l.read(v.Name)
	if err != nil || len(current.uuid) == 0 || !current.hasVersionOf(v) {
		return false, err // false, nil reports that the variable is missing, or has changed since v was fetched
	}
	if err := l.db.Delete([]byte(v.Name), syncWrite); err != nil {
		return false, fmt.Errorf("expunge variable %s: %w", v.Name, err)
	}
	return true, nil
}

func (l *levelDB) Names(context.Context) (names []string, err error) {
	it := l.db.NewIterator(nil, nil)
	defer it.Release()
	for it.Next() {
		names = append(names, string(it.Key()))
	}
	return names, it.Error()
}
