package files

import (
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strconv"

	"mezzo/api/errs"
)

// PathOf returns the required "path" parameter of a request to a /files endpoint.
func PathOf(q url.Values) (string, error) {
	p := q.Get("path")
	if p == "" {
		return "", fmt.Errorf("expecting 'path=value' in query: %w", errs.Invalid)
	}
	return p, nil
}

// Listed describes one file in the answer of /files/browse.
type Listed struct {
	GID   string  `json:"gid"`
	Mode  string  `json:"mode"` // as ls writes it
	Mtime float64 `json:"mtime"`
	Nlink uint32  `json:"nlink"`
	Path  string  `json:"path"`
	Size  int64   `json:"size"`
	UID   string  `json:"uid"`
}

// Browse returns the answer of /files/browse for the directory at p.
func Browse(p Place) ([]Listed, error) {
	infos, err := List(p)
	if err != nil {
		return nil, err
	}
	list := make([]Listed, 0, len(infos))
	for _, i := range infos {
		list = append(list, Listed{
			GID: i.GID, Mode: ModeText(i.Mode), Mtime: float64(i.Modified.UnixNano()) / 1e9, Nlink: i.Nlink, Path: i.Path, Size: i.Size, UID: i.UID,
		})
	}
	return list, nil
}

// Part is the answer of /files/read.
type Part struct {
	Data   string `json:"data"`
	Offset int64  `json:"offset"`
}

// ReadPart returns the answer of /files/read. The query may have an offset and a length, which both
// default to -1. An offset of -1 asks only for the file's size, which is returned in Part.Offset. A
// length of -1 reads as much as MaxRead allows.
//
// Source: mesos files/files.cpp.
func ReadPart(p Place, q url.Values) (Part, error) {
	offset, length := int64(-1), int64(-1)
	for name, to := range map[string]*int64{"offset": &offset, "length": &length} {
		if !q.Has(name) {
			continue
		}
		n, err := strconv.ParseInt(q.Get(name), 10, 64)
		if err != nil || n < -1 {
			return Part{}, fmt.Errorf("%s %q must be a non-negative integer or -1: %w", name, q.Get(name), errs.Invalid)
		}
		*to = n
	}
	if offset < 0 {
		_, size, err := Read(p, 0, 0)
		return Part{Offset: size}, err
	}
	data, _, err := Read(p, offset, length)
	return Part{Data: string(data), Offset: offset}, err
}

// ReadCall implements the operator call READ_FILE. A nil length reads as much as MaxRead allows.
// Values that overflow int64 are rejected.
func ReadCall(p Place, offset uint64, length *uint64) (data []byte, size int64, err error) {
	start, count := int64(offset), int64(-1)
	if length != nil {
		count = int64(*length)
	}
	if start < 0 || length != nil && count < 0 {
		return nil, 0, fmt.Errorf("offset and length must be less than 2^63: %w", errs.Invalid)
	}
	return Read(p, start, count)
}

// fileHeader is the response header that identifies the file by its inode and creation time. It lets
// a client detect that the file was replaced between two requests, for example by log rotation.
const fileHeader = "Mezzo-File"

// Download sends the file at p, or the range that r asks for. If it returns an error,
// it has written nothing.
func Download(w http.ResponseWriter, r *http.Request, p Place) error {
	f, err := Open(p)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return fmt.Errorf("download %q: %w", p.Virtual, err)
	}
	identity, err := Identity(f)
	if err != nil {
		return fmt.Errorf("download %q: %w", p.Virtual, err)
	}
	name := path.Base(p.Virtual)
	w.Header().Set(fileHeader, identity)
	// Force a download, so that a browser never renders HTML or runs scripts that a task wrote.
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	http.ServeContent(w, r, name, st.ModTime(), f)
	return nil
}

// ModeText formats a mode as ls does, such as -rw-r--r--.
func ModeText(mode uint32) string {
	// The octal numbers are S_IFMT and the file types S_IFDIR, S_IFCHR and so on, from inode(7).
	const typeMask, perms = 0o170000, "rwxrwxrwx"
	kinds := map[uint32]byte{0o040000: 'd', 0o020000: 'c', 0o060000: 'b', 0o010000: 'p', 0o120000: 'l', 0o140000: 's'}
	text := []byte("-" + perms)
	if k, ok := kinds[mode&typeMask]; ok {
		text[0] = k
	}
	for i := range perms {
		if mode&(1<<(len(perms)-1-i)) == 0 {
			text[i+1] = '-'
		}
	}
	return string(text)
}
