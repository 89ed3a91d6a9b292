package tasktool

// This file lets the web UI browse a container. Both verbs write lines of JSON. The first is a Heading.

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mezzo/api/errs"
	"mezzo/api/mezzo/web"
)

const (
	// maxEntries and maxListingBytes bound a listing. Each entry can have a link of 4 KiB.
	maxEntries, maxListingBytes = 5000, 4 << 20
	// maxLineBytes bounds a line. JSON needs up to six bytes for each byte of a path.
	maxLineBytes = 64 << 10
	// peekBytes is how much of a file is read to learn its size. Files in /proc and /sys state a wrong one.
	peekBytes = 256 << 10
)

// Heading is the first line of the output of ListVerb and ReadVerb.
type Heading struct {
	Error string `json:"error,omitempty"` // if it is set, nothing follows
	Class string `json:"class,omitempty"` // the text of the error's class

	Path    string    `json:"path,omitempty"`    // see web.Files
	File    *web.File `json:"file,omitempty"`    // likewise; for ReadVerb, File.Size bytes follow
	Entries int       `json:"entries,omitempty"` // so many lines with a web.File follow
	More    bool      `json:"more,omitempty"`
}

// browse runs ListVerb or ReadVerb.
func browse(w io.Writer, verb, name string) error {
	head, body, err := openPath(verb, cmp.Or(name, "."))
	if err != nil {
		head, body = refusalOf(name, err), io.NopCloser(strings.NewReader(""))
	}
	defer body.Close()
	if err := json.NewEncoder(w).Encode(head); err != nil {
		return err
	}
	n, err := io.Copy(w, body)
	if err == nil && verb == ReadVerb && head.File != nil && n < head.File.Size {
		return errors.New("the file has become shorter")
	}
	return err
}

func refusalOf(name string, err error) Heading {
	class := errs.Invalid
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		class = errs.NotFound
	case errors.Is(err, fs.ErrPermission):
		class, err = errs.Forbidden, errors.New("the task's user may not read it")
	}
	if cause, ok := errors.AsType[*fs.PathError](err); ok {
		err = cause.Err
	}
	return Heading{Error: fmt.Sprintf("%.300q: %s", name, errs.Text(err)), Class: class.Error()}
}

// openPath returns the heading for a path, and the output that follows it.
func openPath(verb, name string) (head Heading, body io.ReadCloser, err error) {
	info, err := os.Stat(name)
	if err != nil {
		return head, nil, err
	}
	head.Path = realPath(name)
	if verb == ListVerb && info.IsDir() {
		lines, err := listDirectory(name, &head)
		return head, io.NopCloser(lines), err
	}
	head.File = new(owners{}.describe(info))
	if verb == ListVerb {
		return head, io.NopCloser(strings.NewReader("")), nil
	}
	if !info.Mode().IsRegular() {
		return head, nil, errors.New("it is not a regular file")
	}
	if os.Getenv(WholeOutput) != "" {
		if err := checkOutput(os.Getenv("MESOS_SANDBOX"), func(*os.Root) (fs.FileInfo, error) { return info, nil }); err != nil {
			return head, nil, err
		}
	}
	body, err = readFile(name, head.File)
	return head, body, err
}

// realPath returns the absolute path without symlinks. Some links in /proc lead to files that have none, and stay as they are.
func realPath(name string) string {
	if !filepath.IsAbs(name) {
		dir, _ := os.Getwd()    // empty if the directory was deleted
		name = dir + "/" + name // not cleaned, because ".." may follow a symlink
	}
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return resolved
	}
	return filepath.Clean(name)
}

// readFile returns the content of a file, and corrects file.Size. What the task appends later is left out.
func readFile(name string, file *web.File) (io.ReadCloser, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a pipe
	if err != nil {
		return nil, err
	}
	start, err := io.ReadAll(io.LimitReader(f, peekBytes))
	if err == nil && len(start) == peekBytes && file.Size < peekBytes {
		err = errors.New("its size is unknown; read it with `mezzo exec TASK cat`")
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if len(start) < peekBytes {
		file.Size = int64(len(start))
	}
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(io.MultiReader(bytes.NewReader(start), f), file.Size), f}, nil
}

// listDirectory returns the lines for the entries of a directory, and counts them in head.
func listDirectory(name string, head *Heading) (*bytes.Buffer, error) {
	dir, err := os.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(maxEntries + 1)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	slices.Sort(names)
	lines, users := &bytes.Buffer{}, owners{}
	for _, entry := range names {
		if head.More = head.Entries == maxEntries || lines.Len() > maxListingBytes-maxLineBytes; head.More {
			break
		}
		path := name + "/" + entry
		info, err := os.Lstat(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was removed meanwhile
		} else if err != nil {
			return nil, err
		}
		file := users.describe(info)
		if info.Mode()&fs.ModeSymlink != 0 {
			file.Target, _ = os.Readlink(path) // empty if the task's user may not see it
			if end, err := os.Stat(path); err == nil {
				file.LeadsTo, file.Size = TypeOf(end.Mode()), end.Size()
			}
		}
		_ = json.NewEncoder(lines).Encode(file) // a buffer accepts all writes
		head.Entries++
	}
	return lines, nil
}

// TypeOf returns web.File.Type.
func TypeOf(mode fs.FileMode) string {
	return cmp.Or(map[fs.FileMode]string{0: "file", fs.ModeDir: "directory", fs.ModeSymlink: "link"}[mode.Type()], "other")
}

// typeLetters has the first letter of a mode, as ls writes it.
var typeLetters = map[fs.FileMode]string{
	fs.ModeDir: "d", fs.ModeSymlink: "l", fs.ModeNamedPipe: "p", fs.ModeSocket: "s",
	fs.ModeDevice: "b", fs.ModeDevice | fs.ModeCharDevice: "c",
}

// owners caches the names that the container's /etc/passwd gives to user IDs.
type owners map[uint32]string

func (o owners) describe(info fs.FileInfo) web.File {
	file := web.File{
		Name: info.Name(), Type: TypeOf(info.Mode()), Size: info.Size(), Modified: info.ModTime().Unix(),
		Mode: cmp.Or(typeLetters[info.Mode().Type()], "-") + info.Mode().Perm().String()[1:],
	}
	if sys, ok := info.Sys().(*syscall.Stat_t); ok {
		if o[sys.Uid] == "" {
			o[sys.Uid] = strconv.FormatUint(uint64(sys.Uid), 10)
			if u, err := user.LookupId(o[sys.Uid]); err == nil {
				o[sys.Uid] = fmt.Sprintf("%.64s", u.Username)
			}
		}
		file.User = o[sys.Uid]
	}
	return file
}

// Answer reads the output of ListVerb or ReadVerb, which is hostile input. After ReadAnswer, the content of a file follows in it.
type Answer struct {
	Heading
	*bufio.Reader
}

// ReadAnswer reads the heading.
//
// Errors: errs.NotFound, errs.Forbidden or errs.Invalid for the path; errs.Conflict if the output is incomplete or malformed.
func ReadAnswer(output io.Reader) (*Answer, error) {
	a := &Answer{Reader: bufio.NewReaderSize(output, maxLineBytes)}
	if _, err := a.readLine(&a.Heading); err != nil {
		return nil, err
	}
	if a.Error == "" {
		return a, nil
	}
	class := cmp.Or(map[string]error{errs.NotFound.Error(): errs.NotFound, errs.Forbidden.Error(): errs.Forbidden}[a.Class], errs.Invalid)
	return nil, fmt.Errorf("%.1000s: %w", a.Error, class)
}

// Files reads the rest of the output of ListVerb.
//
// Errors: errs.Conflict.
func (a *Answer) Files() (web.Files, error) {
	list := web.Files{Files: []web.File{}, More: a.More, Path: a.Path, File: a.File}
	for total := 0; len(list.Files) < a.Entries; {
		if len(list.Files) == maxEntries || total > maxListingBytes {
			list.More = true
			break
		}
		var file web.File
		n, err := a.readLine(&file)
		if err != nil {
			return list, err
		}
		list.Files, total = append(list.Files, file), total+n
	}
	return list, nil
}

// readLine decodes the next line, and returns its length.
func (a *Answer) readLine(into any) (int, error) {
	line, err := a.ReadSlice('\n')
	if err != nil || json.Unmarshal(line, into) != nil {
		return 0, fmt.Errorf("the program that reads the container's files has stopped; the task may have ended, "+
			"or reached its limit of memory or processes: %w", errs.Conflict)
	}
	return len(line), nil
}
