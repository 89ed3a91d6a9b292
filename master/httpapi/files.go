package httpapi

import (
	"fmt"
	"net/http"
	"path"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/internal/tenantfs/files"
)

// logPath is the virtual path of the master's log in the files API (/files/…, LIST_FILES and
// READ_FILE). The log is the only file that a master exposes.
const logPath = "/master/log"

// logFiles serves the files API.
type logFiles struct {
	logFile string // empty: none
}

// resolveFile maps a virtual path of the files API to a file on disk.
//
// Errors: errs.NotFound.
func (h *logFiles) resolveFile(p string) (files.Place, error) {
	if path.Clean(p) != logPath {
		return files.Place{}, fmt.Errorf("no file %q: a master only has %s: %w", p, logPath, errs.NotFound)
	}
	return files.Log(h.logFile, logPath)
}

// fileHandler returns the handler of an endpoint under /files. It resolves the query's path
// parameter, passes the file to the given function, and turns any error into an error response.
func (h *logFiles) fileHandler(answer func(http.ResponseWriter, *http.Request, files.Place) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		name, err := files.PathOf(r.URL.Query())
		var p files.Place
		if err == nil {
			p, err = h.resolveFile(name)
		}
		if err == nil {
			err = answer(w, r, p)
		}
		if err != nil {
			Fail(w, err)
		}
	}
}

// serveBrowse serves /files/browse, through fileHandler.
func serveBrowse(w http.ResponseWriter, r *http.Request, p files.Place) error {
	list, err := files.Browse(p)
	if err == nil {
		RespondJSON(w, r, list)
	}
	return err
}

// readFile serves /files/read, through fileHandler.
func readFile(w http.ResponseWriter, r *http.Request, p files.Place) error {
	part, err := files.ReadPart(p, r.URL.Query())
	if err == nil {
		RespondJSON(w, r, part)
	}
	return err
}

// debugFiles serves GET /files/debug, which maps virtual paths to paths on disk.
func (h *logFiles) debugFiles(w http.ResponseWriter, r *http.Request) {
	all := map[string]string{}
	if h.logFile != "" {
		all[logPath] = h.logFile
	}
	RespondJSON(w, r, all)
}

// listFiles answers the LIST_FILES call.
func (h *logFiles) listFiles(c *master.Call_ListFiles) (*master.Response, error) {
	if c == nil {
		return nil, fmt.Errorf("list_files is missing: %w", errs.Invalid)
	}
	p, err := h.resolveFile(c.GetPath())
	if err != nil {
		return nil, err
	}
	infos, err := files.List(p)
	list := &master.Response_ListFiles{}
	for _, i := range infos {
		list.FileInfos = append(list.FileInfos, &v1.FileInfo{
			Path: &i.Path, Nlink: proto.Int32(int32(i.Nlink)), Size: proto.Uint64(uint64(i.Size)), Mode: &i.Mode, Uid: &i.UID, Gid: &i.GID,
			Mtime: &v1.TimeInfo{Nanoseconds: proto.Int64(i.Modified.UnixNano())},
		})
	}
	return &master.Response{Type: master.Response_LIST_FILES.Enum(), ListFiles: list}, err
}

// readFile answers the READ_FILE call.
func (h *logFiles) readFile(c *master.Call_ReadFile) (*master.Response, error) {
	if c == nil {
		return nil, fmt.Errorf("read_file is missing: %w", errs.Invalid)
	}
	p, err := h.resolveFile(c.GetPath())
	if err != nil {
		return nil, err
	}
	data, size, err := files.ReadCall(p, c.GetOffset(), c.Length)
	return &master.Response{
		Type: master.Response_READ_FILE.Enum(), ReadFile: &master.Response_ReadFile{Size: proto.Uint64(uint64(size)), Data: data},
	}, err
}
