package standby

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"mezzo/api/wire/routes"
	"mezzo/internal/atomicfile"
	"mezzo/network/dns/zone"
	"mezzo/network/view"
)

// Files is the directory with all that the standby knows. Its parent is closed to other users. The standby gets an open
// descriptor, so it needs no access to the parent. No method waits for the disk: after a crash of the machine no task
// is left that needs the names.
type Files string

const (
	viewFile    = "view"    // a routes.Saved
	clientsFile = "clients" // JSON objects, of which the later ones add to the earlier
	mastersFile = "masters" // JSON
	lockFile    = "lock"    // empty; the standby has a lock on it
)

// Masters are the addresses behind leader.mesos and master.mesos.
type Masters struct {
	Leader netip.AddrPort   `json:"leader"`
	All    []netip.AddrPort `json:"all"`
}

func (f Files) path(name string) string { return filepath.Join(string(f), name) }

func (f Files) create() error {
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return err
	}
	return os.Chmod(string(f), 0o755)
}

func (f Files) write(name string, data []byte) error {
	if err := f.create(); err != nil {
		return err
	}
	if err := atomicfile.WriteUnsynced(f.path(name), data, 0o644); err != nil {
		return err
	}
	return os.Chmod(f.path(name), 0o644) // whatever the umask is
}

func (f Files) writeJSON(name string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return f.write(name, data)
}

// SaveView saves an encoded routes.Saved.
func (f Files) SaveView(saved []byte) error { return f.write(viewFile, saved) }

// SaveClients saves the agent's tasks, by their addresses. If it fails, the standby answers no query, because an
// address may have passed to another tenant.
func (f Files) SaveClients(clients map[netip.Addr]zone.Client) error {
	if err := f.writeJSON(clientsFile, clients); err != nil {
		return errors.Join(err, atomicfile.Remove(f.path(clientsFile)))
	}
	return nil
}

// AddClient adds a task to those of SaveClients, in place of an earlier one with its address. After an error, the caller must call
// SaveClients.
func (f Files) AddClient(c zone.Client) error {
	file, err := os.OpenFile(f.path(clientsFile), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(map[netip.Addr]zone.Client{c.Address: c}), file.Close())
}

// Clients returns what was saved last, or nil.
func (f Files) Clients() (clients map[netip.Addr]zone.Client) {
	if data, err := os.ReadFile(f.path(clientsFile)); err != nil || decodeClients(data, &clients) != nil {
		return nil
	}
	return clients
}

// decodeClients ignores an addition that is incomplete, because its task has not started.
func decodeClients(data []byte, clients *map[netip.Addr]zone.Client) error {
	decoder := json.NewDecoder(bytes.NewReader(data))
	err := decoder.Decode(clients)
	for err == nil {
		err = decoder.Decode(clients)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
	}
	return err
}

// SaveMasters saves the masters' addresses.
func (f Files) SaveMasters(m Masters) error { return f.writeJSON(mastersFile, m) }

// Masters returns what was saved last, or the zero value.
func (f Files) Masters() (m Masters) {
	if data, err := os.ReadFile(f.path(mastersFile)); err != nil || json.Unmarshal(data, &m) != nil {
		return Masters{}
	}
	return m
}

// knowledge is the content of Files.
type knowledge struct {
	view    view.Change
	clients map[netip.Addr]zone.Client
	masters Masters
}

// load reads the Files behind a directory's descriptor.
func load(dir int) (k knowledge, err error) {
	read := func(name string) ([]byte, error) {
		fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		file := os.NewFile(uintptr(fd), name)
		defer file.Close()
		return io.ReadAll(file)
	}
	masters, _ := read(mastersFile) // the other names don't need it
	_ = json.Unmarshal(masters, &k.masters)
	clients, clientsErr := read(clientsFile)
	encoded, viewErr := read(viewFile)
	saved, v := &routes.Saved{}, view.New()
	err = errors.Join(clientsErr, viewErr, decodeClients(clients, &k.clients), proto.Unmarshal(encoded, saved))
	if err != nil {
		return k, err
	}
	for _, l := range saved.GetLocals() {
		v.SetLocal(view.OwnerOf(l.GetOwner()), view.LocalOf(l))
	}
	err = v.Apply(saved.GetView())
	k.view = v.TakeAll()
	return k, err
}
