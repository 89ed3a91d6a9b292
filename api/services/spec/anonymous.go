package spec

import (
	"crypto/sha256"
	"fmt"
	"path"
	"strings"
)

// An anonymous volume is one that has only a mount point: in a Compose file, or as a VOLUME of an image. On the agent it is
// a named volume, whose name follows from the replica and the mount point. So each task of the replica finds it again.

// anonymousMark is in the name of each anonymous volume.
const anonymousMark = ".anon."

// KeepsVolumes reports whether the anonymous volumes of s belong to its replicas, and not to single tasks.
func (s *Service) KeepsVolumes() bool { return s.Job == nil && !s.Task.DisposableVolumes }

// AnonymousPrefix returns the start of the names of one replica's anonymous volumes, such as "shop_db.anon.3fa2c1d0.1.". The
// hash separates the services "a_b"/"c" and "a"/"b_c", and those with long names.
func AnonymousPrefix(project, service string, replica int) string {
	return fmt.Sprintf("%.50s%s%s.%d.", project+"_"+service, anonymousMark, shortHash(project+"/"+service), replica)
}

// AnonymousName returns the name of the anonymous volume at a mount point. prefix is a result of AnonymousPrefix.
func AnonymousName(prefix, target string) string {
	const most = 30 // bytes of the mount point
	target = strings.TrimPrefix(path.Clean("/"+target), "/")
	exact := len(target) <= most
	word := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '_' {
			return r
		}
		exact = exact && r == '/'
		return '-'
	}, target)
	if exact {
		return prefix + word
	}
	return fmt.Sprintf("%s%.*s.%s", prefix, most, word, shortHash(target))
}

// AnonymousPrefixOf returns the prefix in the name of an anonymous volume, or "" for any other name.
func AnonymousPrefixOf(name string) string {
	mark := strings.LastIndex(name, anonymousMark)
	if mark < 0 {
		return ""
	}
	parts := strings.SplitN(name[mark+len(anonymousMark):], ".", 3) // hash, replica, mount point
	if len(parts) < 3 || len(parts[0]) != len(shortHash("")) {
		return ""
	}
	return strings.TrimSuffix(name, parts[2])
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:4])
}
