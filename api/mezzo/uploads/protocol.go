package uploads

import (
	"net/url"
	"time"

	"github.com/opencontainers/go-digest"
)

// The masters speak the OCI distribution protocol, with these additions.
const (
	// UserPath is where the leader serves the protocol to callers with a login.
	UserPath = "/v2"
	// ListPath returns a List.
	ListPath = UserPath + "/_uploads"
	// MachinePath is where every master serves machines with a certificate. Agents pull at AgentPath.
	MachinePath = "/uploads"
	AgentPath   = MachinePath + "/v2"

	// OwnerHeader selects the uploads of a principal, instead of those of the request's team. See OwnerValue.
	OwnerHeader = "Mezzo-Owner"
	// PreferProcessing, in the header Prefer, asks for a 102 Processing every few seconds while an answer takes long.
	PreferProcessing = "processing"

	// BundleRepository is the name in the URLs of bundles. Blobs belong to their owner and not to a repository,
	// so any other name would do.
	BundleRepository = "bundles"
	// BundleType is the artifact type of a manifest that gives a bundle a name. The bundle is its only layer.
	BundleType = "application/vnd.mezzo.bundle.v1"
	// DirectoryType is the artifact type of a manifest whose layers are bundles, which together have the files of a directory. If
	// several have a path, the first one counts. The manifest's digest can stand for a bundle in Bundle.Directory.
	DirectoryType = "application/vnd.mezzo.directory.v1"
	// LayersHeader, in the answer to UserPath, is the number of layers that such a manifest may have. Without the header, some
	// machines of the cluster may not know DirectoryType.
	LayersHeader = "Mezzo-Layers"
)

// OwnerValue returns the value of OwnerHeader for a principal. It is never empty, although a principal can be.
func OwnerValue(principal string) string { return "=" + url.QueryEscape(principal) }

// MaxLayers limits the layers of a manifest of DirectoryType.
const MaxLayers = 64

// MaxManifestBytes limits a manifest or an index.
const MaxManifestBytes = 1 << 20

// List describes the uploads that a caller may see.
type List struct {
	Uploads []Upload `json:"uploads"` // sorted by owner, name and tag
	Owners  []Owner  `json:"owners"`
	Masters []Master `json:"masters"`
}

// Upload is a tagged image or bundle, or an image whose tag has moved on.
type Upload struct {
	Team   string        `json:"team,omitempty"` // empty if it belongs to a framework's account
	Owner  string        `json:"owner"`          // the principal of the team or of the account
	Name   string        `json:"name"`
	Tag    string        `json:"tag,omitempty"`
	Digest digest.Digest `json:"digest"`           // of the manifest
	Bundle digest.Digest `json:"bundle,omitempty"` // set if it is a bundle
	Bytes  int64         `json:"bytes"`            // with the layers that it shares with others
	Pushed time.Time     `json:"pushed"`
}

// Owner is the space that one principal uses.
type Owner struct {
	Team       string `json:"team,omitempty"` // as in Upload
	Owner      string `json:"owner"`
	Bytes      int64  `json:"bytes"`
	QuotaBytes int64  `json:"quota_bytes"`
}

// Master says whether a master has a copy of all uploads.
type Master struct {
	Addr    string `json:"addr"`
	Missing int    `json:"missing"`           // blobs that it has yet to copy
	Problem string `json:"problem,omitempty"` // why it did not answer, or can't copy them
}

// Removed is the answer to the removal of an image.
type Removed struct {
	FreedBytes int64 `json:"freed_bytes"`
	InUse      bool  `json:"in_use"` // the content stays, because a task, a service or another tag refers to it
}

// Errors is the body of a refusal.
//
// Source: OCI distribution specification, "Error Codes".
type Errors struct {
	Errors []Error `json:"errors"`
}

// Error is one reason for a refusal.
type Error struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}
