package catalog

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
)

// Prefixes of the variables in the log.
const (
	Prefix     = "registry.uploads/" // see ensemble.ComponentPrefix
	BlobPrefix = Prefix + "blob/"    // followed by DIGEST/OWNER
	tagPrefix  = Prefix + "tag/"     // followed by OWNER/NAME:TAG
)

// maxVariable is the longest name that the log accepts, in bytes.
const maxVariable = 512

// Blob is an owner's record of a layer, a configuration, a bundle or a manifest.
type Blob struct {
	Size   int64     `json:"size"`
	Pushed time.Time `json:"pushed"`

	// Only a manifest or an index has these.
	MediaType string          `json:"media_type,omitempty"`
	Name      string          `json:"name,omitempty"`      // under which it was first pushed
	Refs      []digest.Digest `json:"refs,omitempty"`      // the blobs or manifests that it lists
	Bundle    digest.Digest   `json:"bundle,omitempty"`    // the bundle that it gives a name to
	Directory bool            `json:"directory,omitempty"` // it has uploads.DirectoryType
}

// Tag is a name for a manifest.
type Tag struct {
	Digest digest.Digest `json:"digest"`
	Pushed time.Time     `json:"pushed"`
}

// Change sets or removes one record. It has either a Digest or a TagName.
type Change struct {
	Owner   string
	Digest  digest.Digest
	Blob    *Blob  // nil removes the blob
	TagName string // "NAME:TAG"
	Tag     *Tag   // nil removes the tag
}

func tagName(img uploads.Image) string { return img.Name + ":" + img.Tag }

// BlobVariable returns the name of the variable with an owner's Blob.
func BlobVariable(owner string, d digest.Digest) string {
	return BlobPrefix + d.String() + "/" + url.QueryEscape(owner)
}

// TagVariable returns the name of the variable with an owner's Tag.
func TagVariable(owner string, img uploads.Image) string { return tagVariable(owner, tagName(img)) }

func tagVariable(owner, name string) string { return tagPrefix + url.QueryEscape(owner) + "/" + name }

// DigestOf returns the digest in the name of a variable below BlobPrefix.
func DigestOf(variable string) digest.Digest {
	d, _, _ := strings.Cut(strings.TrimPrefix(variable, BlobPrefix), "/")
	return digest.Digest(d)
}

// Encode returns the variable that saves ch. The value is nil if the variable is to be removed.
func (ch Change) Encode() (name string, value []byte, err error) {
	switch {
	case ch.Tag != nil:
		value, err = json.Marshal(ch.Tag)
	case ch.Blob != nil:
		value, err = json.Marshal(ch.Blob)
	}
	if ch.TagName != "" {
		return tagVariable(ch.Owner, ch.TagName), value, err
	}
	return BlobVariable(ch.Owner, ch.Digest), value, err
}

// Decode returns the Change that a variable saves.
//
// Errors: errs.Unsupported for a variable of another kind; errs.Corrupt.
func Decode(name string, value []byte) (ch Change, err error) {
	var owner string
	if rest, ok := strings.CutPrefix(name, BlobPrefix); ok {
		_, owner, _ = strings.Cut(rest, "/")
		ch.Blob = &Blob{}
		ch.Digest, err = uploads.ParseDigest(DigestOf(name).String())
		err = errors.Join(err, json.Unmarshal(value, ch.Blob))
	} else if rest, ok := strings.CutPrefix(name, tagPrefix); ok {
		owner, ch.TagName, _ = strings.Cut(rest, "/")
		ch.Tag = &Tag{}
		err = json.Unmarshal(value, ch.Tag)
	} else {
		return ch, fmt.Errorf("variable %q: %w", name, errs.Unsupported)
	}
	if err == nil {
		ch.Owner, err = url.QueryUnescape(owner)
	}
	if err != nil {
		return ch, fmt.Errorf("variable %q: %s: %w", name, errs.Text(err), errs.Corrupt)
	}
	return ch, nil
}
