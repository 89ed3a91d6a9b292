package main

import (
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// release is mezzo's own version number. Between releases it is that of the next one.
const release = "0.5.0"

// mesosRelease is the version of Mesos whose API mezzo implements. The API returns it as the
// version, because schedulers and tools read that field to learn which calls they can use, and some
// parse it as three numbers. mezzo's own version goes into VersionInfo.GitTag.
const mesosRelease = "1.11.0"

// The linker sets these to the git version of the source.
var (
	version = "unknown" // git describe
	commit  = "unknown"
)

func versionText() string { return release + " (" + version + ")" }

func versionInfo() *v1.VersionInfo {
	return &v1.VersionInfo{Version: proto.String(mesosRelease), GitSha: proto.String(commit), GitTag: proto.String("mezzo " + versionText())}
}
