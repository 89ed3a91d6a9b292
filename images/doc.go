// Package images provides container images: it turns a reference such as "busybox:1.36" into
// verified content and an unpacked snapshot, from which containerd creates a container's root file
// system.
//
// containerd's client can pull an image by itself. This package adds what an agent needs: tasks
// that start together fetch their image once, a cancelled fetch leaves nothing behind, images in
// use are never pruned, and errors say what is wrong (no such image, wrong credentials, disk
// full).
//
//	img, err := store.Ensure(ctx, "busybox:1.36", images.IfAbsent, who, nil) // fetch if needed
//	mounts, err := store.Pin(ctx, agent, containerID, img)                   // a writable layer, which keeps the image
//	err = store.Unpin(ctx, containerID)                                      // when the container is removed
//
// ParseRef accepts these references:
//
//	busybox                      docker.io/library/busybox:latest
//	registry:5000/a/b:1          as written
//	a/b@sha256:…                 by digest
//	a/b:1@sha256:…               by digest too; any tag of a/b on this machine will do if it has that digest
//	upload://web:1               an image that the Requester has uploaded to the masters
//	file:///path/image.tar       an OCI or docker archive on the agent's disk
//	file:///path/image.tar#name  one of several images in it
//
// # Invariants
//
//  1. An image gets its name only after every byte was checked against its digest, and is on the disk.
//  2. There is one fetch per reference, principal and Credentials at a time, and later callers wait for it. A
//     fetch is cancelled when no caller waits for it any more.
//  3. containerd deletes content unless an image, a lease or a snapshot refers to it. So each fetch
//     holds a lease until it finishes or is cancelled, and the containers of an image share a snapshot (see bases.go).
//  4. An image from an archive never replaces one from a registry: their names differ.
//  5. A Store removes no image between Ensure and Unpin, if Pin follows within Config.PruneGrace.
//  6. A Requester gets only content that it could have pulled itself, or has pulled earlier (see proof.go).
//  7. Each entry of a layer is admitted before it is written (see budget.go). A layer gets a snapshot only after it has been
//     verified and synced (see unpack.go).
//  8. Each answer of a registry has a bound (see answers.go), and so has all JSON before it is decoded (see shape.go).
//
// Each fetch runs in its own goroutine. Package transfer decides when a pull has stalled, and how often
// it is retried.
package images
