package fetch

import (
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"
	"unicode"

	v1 "mezzo/api/mesos/v1"
)

// kind is how a URI is fetched.
type kind int

const (
	kindHTTP kind = iota
	kindFTP
	kindAbsolute // an absolute path on the agent's machine
	kindRelative // a path below Config.FrameworksHome
	kindHadoop
)

var schemes = map[string]kind{
	"http": kindHTTP, "https": kindHTTP, "ftp": kindFTP, "file": kindAbsolute,
	"hdfs": kindHadoop, "hftp": kindHadoop, "s3": kindHadoop, "s3a": kindHadoop, "s3n": kindHadoop,
}

// uri is a parsed and validated CommandInfo.URI. Its fields may contain credentials, so use String
// in errors and logs.
type uri struct {
	message    *v1.CommandInfo_URI // what the other fields were parsed from
	kind       kind
	raw        string   // as the scheduler wrote it
	value      string   // raw without a trailing checksum such as "#sha256:…"
	url        *url.URL // set for kindHTTP and kindFTP
	path       string   // set for kindAbsolute and kindRelative
	sum        checksum // expected of the fetched file; zero if raw has none
	dest       string   // path of the fetched file, relative to the sandbox
	executable bool
	archive    archiveKind // notArchive if the file is not to be unpacked
	useCache   bool
}

// String returns the URI with its secret parts redacted.
func (u uri) String() string { return redact(u.raw) }

// redactedDest returns u.dest for errors and logs, or "…" if that could reveal a secret. Only Hadoop
// URIs are affected: their default file name is everything after the last slash, including any
// query.
func (u uri) redactedDest() string {
	if u.kind == kindHadoop && u.dest == lastElement(u.value) && u.dest != lastElement(u.String()) {
		return "…"
	}
	return u.dest
}

// Check rejects URIs that no agent could fetch. It does no I/O, so the agent's core can use it to
// reject a task early. Fetch repeats the same checks.
func Check(uris []*v1.CommandInfo_URI) error {
	_, err := parseAll(uris)
	return err
}

func parseAll(uris []*v1.CommandInfo_URI) ([]uri, error) {
	out := make([]uri, 0, len(uris))
	for _, in := range uris {
		u, err := parse(in)
		if err != nil {
			return nil, fmt.Errorf("uri %q: %w", redact(in.GetValue()), err)
		}
		out = append(out, u)
	}
	return out, nil
}

func parse(in *v1.CommandInfo_URI) (uri, error) {
	u := uri{message: in, raw: strings.TrimLeft(in.GetValue(), " "), executable: in.GetExecutable(), useCache: in.GetCache()}
	if u.raw == "" {
		return u, invalid("it is empty")
	}
	if strings.ContainsFunc(u.raw, unicode.IsControl) {
		return u, invalid("it has a control character")
	}
	var err error
	if u.value, u.sum, err = cutChecksum(u.raw); err != nil {
		return u, err
	}
	base, err := u.parseSource()
	if err != nil {
		return u, err
	}
	if u.dest, err = destPath(in, base); err != nil {
		return u, err
	}
	if in.GetExtract() && !u.executable {
		u.archive = archiveOf(u.dest)
	}
	return u, nil
}

// parseSource sets u.kind from u.value, and u.url or u.path if the kind uses one. It returns the
// last element of the source path, which is the default file name.
func (u *uri) parseSource() (base string, err error) {
	scheme, rest, isURL := strings.Cut(u.value, "://")
	if !isURL || strings.Contains(scheme, "/") { // a plain path, even one such as /a/b://c
		u.path, u.kind = u.value, kindAbsolute
		if !path.IsAbs(u.path) {
			u.kind = kindRelative
			if !filepath.IsLocal(u.path) {
				return "", invalid("a relative path must not escape its base directory")
			}
		}
		return path.Base(u.path), nil
	}
	known := false
	u.kind, known = schemes[strings.ToLower(scheme)]
	if !known {
		return "", unsupported("unknown URI scheme %q", scheme)
	}
	switch u.kind {
	case kindAbsolute:
		// As in Mesos, the path of a file URI is not percent-decoded.
		u.path = strings.TrimPrefix(rest, "localhost")
		if !path.IsAbs(u.path) {
			return "", invalid("the path of a file:// URI must be absolute")
		}
		return lastElement(u.path), nil
	case kindHadoop:
		return lastElement(rest), nil
	default:
		return u.parseURL()
	}
}

// parseURL is the part of parseSource that handles HTTP and FTP URLs.
func (u *uri) parseURL() (base string, err error) {
	// Don't wrap the error of url.Parse, because it quotes the URI with its secrets.
	if u.url, err = url.Parse(u.value); err != nil {
		return "", invalid("it can't be parsed")
	}
	u.url.Fragment, u.url.RawFragment = "", ""
	if u.url.Hostname() == "" {
		return "", invalid("it has no host")
	}
	// A percent-encoded line break in the path could inject FTP commands.
	if u.kind == kindFTP && strings.ContainsFunc(u.url.Path, unicode.IsControl) {
		return "", invalid("its path has a control character")
	}
	return lastElement(u.url.EscapedPath()), nil
}

// lastElement returns the part of p after the last slash. Unlike path.Base, it returns "" if p ends
// in a slash.
func lastElement(p string) string { return p[strings.LastIndexByte(p, '/')+1:] }

// destPath returns the validated path of the fetched file, relative to the sandbox: output_file if
// it is set, and otherwise base.
func destPath(in *v1.CommandInfo_URI, base string) (string, error) {
	if in.OutputFile == nil {
		if base == "" || base == "." || base == ".." || base == "/" {
			return "", invalid("it names no file, and output_file is not set")
		}
		return base, nil
	}
	out := in.GetOutputFile()
	switch {
	case out == "" || strings.HasSuffix(out, "/") || path.Clean(out) == ".":
		return "", invalid("output_file %q names no file", out)
	case !filepath.IsLocal(out):
		return "", invalid("output_file %q is not a path below the sandbox", out)
	case strings.ContainsFunc(out, unicode.IsControl):
		return "", invalid("output_file %q has a control character", out)
	}
	for part := range strings.SplitSeq(out, "/") {
		if part == ".." {
			return "", invalid("output_file %q has a \"..\"", out)
		}
	}
	return path.Clean(out), nil
}

// redact returns a URI without user, query and fragment, which may be secret.
func redact(s string) string {
	scheme, _, isURL := strings.Cut(s, "://")
	if !isURL || strings.Contains(scheme, "/") { // a plain path
		return s
	}
	u, err := url.Parse(s)
	// Any part of a malformed URL may be a password. A password with a slash can even parse, as a port
	// followed by a path that contains the "@".
	if err != nil || strings.Contains(u.Host, ":") && strings.Contains(u.Path, "@") {
		return scheme + "://…"
	}
	shown := url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath}
	out := shown.String()
	if u.RawQuery != "" {
		out += "?…"
	}
	return out
}
