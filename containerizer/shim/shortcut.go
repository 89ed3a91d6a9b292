package shim

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"mezzo/containerizer/shim/bootstrap"
	"mezzo/internal/atomicfile"
)

// containerd runs the bootstrap twice for each container, and merely to load mezzo's program costs several milliseconds. So
// containerd gets a shell script, the shortcut, which answers the two usual cases in a fifth of that time:
//
//	start    the container's file in its group has an address, because the shim has just answered a ping
//	delete   the bundle has no file bootstrap.Runtime, because the shim has removed the container
//
// In all other cases the script executes the bootstrap. Its working directory is the bundle, unless the flag -bundle names that.
const (
	shell = "/bin/sh"

	shortcutFormat = `#!` + shell + `
# Written by mezzo at each start of its agent. containerd runs this script for each container.
shims=%s bundle=. id= previous=
for action; do
	case $previous in
	-id) id=$action ;;
	-bundle) bundle=$action ;;
	esac
	previous=$action
done
case $action in
start)
	for member in "$shims"/*/"$id"; do
		[ -s "$member" ] && IFS= read -r address <"$member" && printf %%s "$address" >address && printf %%s "$address" && exit
	done ;;
delete) [ -e "$bundle/` + bootstrap.Runtime + `" ] || exit 0 ;;
esac
exec "$shims/` + bootstrap.Program + `" "$@"
`
)

// InstallShortcut writes the shortcut to path, which only root must be able to change. It does not belong in the directory of the
// shims, because /run is often mounted noexec. After an error, containers start without the shortcut. Call it before other methods.
func (g *Groups) InstallShortcut(path string) error {
	script := fmt.Sprintf(shortcutFormat, "'"+strings.ReplaceAll(g.dir, "'", `'\''`)+"'")
	if present, _ := os.ReadFile(path); string(present) != script { // a needless write would fail on a full disk
		syscall.ForkLock.RLock() // A process that the agent forked now would inherit the open file, and cause "text file busy".
		err := atomicfile.WriteUnsynced(path, []byte(script), 0o700)
		syscall.ForkLock.RUnlock()
		if err != nil {
			return fmt.Errorf("write the script that starts containers: %w", err)
		}
	}
	g.shortcut = path
	return nil
}

// Runtime returns the name of the shim for containerd. That is the shortcut if this machine can run it, and otherwise the bootstrap.
func (g *Groups) Runtime() string {
	if unix.Access(g.shortcut, unix.X_OK) == nil && unix.Access(shell, unix.X_OK) == nil { // Access fails on a noexec mount
		return g.shortcut
	}
	return g.bootstrapPath()
}
