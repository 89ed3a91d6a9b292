// Package install tests the .deb, the first guide and docs/operation/install.md together, on fresh virtual machines. It runs the
// pages' own commands: a comment such as <!-- test: init --> names the code block below it.
//
//	make install-test                          builds the package, and runs all steps on three new VMs
//	make install-test DEB=FILE KEEP=1          uses a ready package, and leaves the VMs running
//	make install-test DEB=FILE STEPS=reboot    runs some steps on those VMs, and leaves them running
//	make install-test DEB=FILE STEPS=doctor FAULT=limits
//	make smallest-test                         follows docs/operation/requirements.md on one VM with 1 CPU and 1 GiB
//	go run ./test/e2e/vm run n1                opens a shell on the machine that the page calls h1
//	go run ./test/e2e/vm down
//
// The steps are listed in TestInstall. They keep all their state on the machines, so a failed step can be repeated.
// They also work on a single VM.
package install
